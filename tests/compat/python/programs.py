"""Programs that users wrote against a release of the Python package. Each must run on every later release.

    programs.py RELEASE THREADS    runs those that were written for that release; THREADS is plain, eventlet or gevent

VEENA_URL names a server that has the stateless topic `jobs`, with one shard.
"""
import sys

if sys.argv[2] == "eventlet":
    import eventlet
    eventlet.monkey_patch()
elif sys.argv[2] == "gevent":
    import gevent.monkey
    gevent.monkey.patch_all()

import contextlib
import copy
import os
import pickle
import signal
import socket
import threading
import time

import veena

URL = os.environ["VEENA_URL"]
PROGRAMS = []


def written_for(release):
    return lambda program: PROGRAMS.append((release, program))


def eventually(what, condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "timed out: " + what
        time.sleep(0.02)


@contextlib.contextmanager
def closed_url():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield "http://127.0.0.1:%d" % reserved.getsockname()[1]


def error_of(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except veena.Error as error:
        return error
    raise AssertionError("the call has succeeded")


def status_of(client, **options):
    return client.request("GET", "/v1/status", **options)


@contextlib.contextmanager
def running_worker(client):
    started = threading.Event()
    worker = veena.Worker("jobs", lambda _, run: (started.set(), run.sleep()), client=client)
    thread = threading.Thread(target=worker.run)
    thread.start()
    try:
        eventually("the shard runs", lambda: started.is_set() or not thread.is_alive())
        assert started.is_set()
        yield
    finally:
        worker.stop()
        thread.join()


@written_for("0.5.0")
def repeats_requests_to_a_host_name():
    client = veena.Client(URL.replace("127.0.0.1", "localhost"))
    for timeout in 30, None, 30:
        assert status_of(client, timeout=timeout)["role"] == "leader"


@written_for("0.5.0")
def goes_on_after_errors():
    with closed_url() as closed:
        client = veena.Client([closed, URL])
        error = error_of(status_of, client)
        assert (error.code, error.status, error.is_refusal) == ("unreachable", None, False)
        error = error_of(client.request, "GET", "/v1/topics/missing", timeout=30)
        assert (error.code, error.status, error.is_refusal) == ("topic_not_found", 404, True)
        assert status_of(client, timeout=30)
        assert client.urls == [closed, URL]


@written_for("0.5.0")
def changes_its_list_of_servers():
    with closed_url() as closed:
        client, urls = veena.Client(closed), [closed]
        error_of(status_of, client)
        client.urls[0] = URL
        assert status_of(client, timeout=30)
        client.urls = urls
        error_of(status_of, client)
        urls[0] = URL
        assert status_of(client, timeout=30)


@written_for("0.5.0")
def copies_a_client():
    with closed_url() as closed:
        client = veena.Client(URL)
        for other in copy.copy(client), copy.deepcopy(client), pickle.loads(pickle.dumps(client)):
            assert status_of(other, timeout=30)
            other.urls = [closed]
            error_of(status_of, other)
            assert status_of(client, timeout=30)


@written_for("0.5.0")
def discovers_its_servers():
    class Discovering(veena.Client):
        urls = property(lambda _: [URL], lambda *_: None)

    with closed_url() as closed:
        assert status_of(Discovering(closed), timeout=30)


@written_for("0.5.0")
def ends_a_watch_from_its_handler():
    client, cause = veena.Client(URL), KeyError()

    def end(event):
        assert event["cluster"]
        raise veena.Error("enough", "mine", 400) from cause

    error = error_of(client.watch, "/v1/topics/jobs/routes/watch", end, timeout=None)
    assert (error.code, error.__cause__) == ("mine", cause)
    assert status_of(client, timeout=30)


@written_for("0.5.0")
def follows_routes_beside_a_request_that_fails():
    client = veena.Client(URL)
    routes = veena.Routes("jobs", client)
    with running_worker(client):
        eventually("the route has an owner", lambda: routes.lookup("key").owner)
        error_of(client.request, "GET", "/v1/watch", timeout=0.2)  # A stream never ends.
        assert status_of(client, timeout=30)
    eventually("the route has no owner", lambda: not routes.lookup("key").alive)


@written_for("0.5.0")
def finds_a_server_after_a_failure():
    with closed_url() as closed:
        client = veena.Client([URL, closed])
        with running_worker(client):
            error_of(client.request, "GET", "/v1/watch", timeout=0.2)
            eventually("a request succeeds", lambda: succeeds(client))


def succeeds(client):
    with contextlib.suppress(veena.Error):
        return status_of(client)


@written_for("0.5.0")
def traces_a_worker():
    paths = []

    class Traced(veena.Client):
        def request(self, method, path, body=None, *, headers=None, timeout=3.0):
            paths.append(path)
            return super().request(method, path, body, headers=headers, timeout=timeout)

    class Forwarding(Traced):
        def request(self, *arguments, **options):
            return super().request(*arguments, **options)

    for kind in Traced, Forwarding:
        paths.clear()
        with running_worker(kind(URL)):
            assert paths[0] == "/v1/workers" and any(path.endswith("/heartbeat") for path in paths)
            if hasattr(veena.Client, "count_addresses"):  # Its heartbeats are still recognized as such.
                eventually("it learns", lambda: veena.Client(URL).request("GET", "/v1/cluster/learning")["learning"])


@written_for("0.5.0")
def configures_a_subclass_from_the_environment():
    class Named(veena.Client):
        def __init__(self, urls, *, token_file="", token="", user="", password="", cacert=""):
            super().__init__(urls, token_file=token_file, token=token, user=user, password=password, cacert=cacert)

    client = Named.from_env()
    assert isinstance(client, Named) and status_of(client, timeout=30)


@written_for("0.5.0")
def leaves_signals_alone_in_another_thread():
    with running_worker(veena.Client(URL)):
        assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


@written_for("0.5.0")
def replaces_the_client_in_a_test():
    class Unreachable:
        urls = ["http://a", "http://b"]

        def request(self, *_, **__):
            raise veena.Error("down")

    class Subclass(Unreachable, veena.Client):
        def __init__(self):
            pass

    for double in Unreachable(), Subclass():
        assert error_of(veena.Routes, "jobs", double).code == "unreachable"


@written_for("0.6.0")
def sees_which_requests_keep_the_lease():
    marked = set()

    class Traced(veena.Client):
        def request(self, method, path, body=None, *, keeps_lease, **options):
            marked.add((path.rpartition("/")[2], keeps_lease))
            return super().request(method, path, body, keeps_lease=keeps_lease, **options)

    with running_worker(Traced(URL)):
        assert {("workers", True), ("heartbeat", True)} <= marked


@written_for("0.6.0")
def assigns_its_servers_as_text():
    with closed_url() as closed:
        client = veena.Client(closed)
        client.urls = f"{URL}/, {closed}"
        assert (client.urls, client.count_addresses()) == ([URL, closed], 2)
        with contextlib.suppress(ValueError):
            client.urls = []
        assert status_of(client, timeout=30)


@written_for("0.7.0")
def hands_over_on_sigterm():
    def work(_, run):
        os.kill(os.getpid(), signal.SIGTERM)
        run.sleep()

    worker = veena.Worker("jobs", work)
    worker.run()
    assert worker.leaving


@written_for("0.7.0")
def leaves_signals_alone_in_a_bare_greenlet():
    handlers, ended = [], threading.Event()
    worker = veena.Worker("jobs", lambda _, run: (handlers.append(signal.getsignal(signal.SIGTERM)), worker.stop(),
                                                  run.sleep()))
    spawn = eventlet.spawn_n if sys.argv[2] == "eventlet" else gevent.spawn_raw
    spawn(lambda: (worker.run(), ended.set()))
    eventually("the worker has stopped", ended.is_set)
    assert handlers == [signal.SIG_DFL]


for release, program in PROGRAMS:
    if release == sys.argv[1]:
        program()
        print("ok", program.__name__, flush=True)
