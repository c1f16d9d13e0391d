"""Programs that users wrote against a release of the Python package. Each must run on every later release.

    programs.py RELEASE THREADS    runs those that work on that release's package, or all for the release `current`

THREADS is plain, eventlet or gevent. VEENA_URL names a server that has the stateless topic `jobs`, with one shard.
PICKLES names a folder, in which each run leaves a pickle for the later ones.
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
import math
import os
import pathlib
import pickle
import resource
import signal
import socket
import threading
import time

import veena

RELEASE, THREADS = sys.argv[1:]
URL = os.environ["VEENA_URL"]
PROGRAMS = []


def number_of(release):
    return [math.inf] if release == "current" else [int(part) for part in release.split(".")]


def written_for(release, broken_in=(), threads=("plain", "eventlet", "gevent")):
    """`broken_in` lists later releases whose package has broken the program."""
    def add(program):
        if number_of(release) <= number_of(RELEASE) and RELEASE not in broken_in and THREADS in threads:
            PROGRAMS.append(program)
    return add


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


@written_for("0.5.0", broken_in=("0.6.0",))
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


@written_for("0.5.0", broken_in=("0.6.0",))
def copies_a_client():
    with closed_url() as closed:
        client = veena.Client(URL)
        for other in copy.copy(client), copy.deepcopy(client), pickle.loads(pickle.dumps(client)):
            assert status_of(other, timeout=30)
            other.urls = [closed]
            error_of(status_of, other)
            assert status_of(client, timeout=30)


@written_for("0.5.0", broken_in=("0.6.0",))
def discovers_its_servers():
    class Discovering(veena.Client):
        urls = property(lambda _: [URL], lambda *_: None)

    with closed_url() as closed:
        assert status_of(Discovering(closed), timeout=30)


@written_for("0.5.0", broken_in=("0.6.0",))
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


@written_for("0.5.0", broken_in=("0.6.0",))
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


@written_for("0.5.0", broken_in=("0.6.0",))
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


@written_for("0.5.0", broken_in=("0.6.0",))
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


class Tagged(veena.Client):
    def __init__(self, urls, tag):
        super().__init__(urls)
        self.tag = tag


@written_for("0.5.0", threads=("plain",))
def saves_a_client():
    client = Tagged("http://127.0.0.1:1", RELEASE)
    client.urls[0] = URL
    pathlib.Path(os.environ["PICKLES"], RELEASE + ".pickle").write_bytes(pickle.dumps(client))


@written_for("0.5.0", broken_in=("0.6.0", "0.7.0"), threads=("plain",))
def loads_the_clients_of_earlier_releases():
    paths = sorted(pathlib.Path(os.environ["PICKLES"]).glob("*.pickle"))
    for path in paths:
        client = pickle.loads(path.read_bytes())
        assert (client.tag, client.urls) == (path.stem, [URL])
        assert status_of(client, timeout=30)
        with closed_url() as closed:
            client.urls = [closed]
            assert client.urls == [closed] and error_of(status_of, client).code == "unreachable"
    print("loaded", *(path.stem for path in paths))


@written_for("0.5.0", broken_in=("0.6.0",))
def stores_the_list_in_a_subclass():
    class Storing(veena.Client):
        urls = property(lambda self: self.stored, lambda self, urls: setattr(self, "stored", list(urls)))

    with closed_url() as closed:
        client = Storing(URL)
        other = copy.copy(client)
        other.urls = [closed]
        assert client.urls == [URL]
        for _ in range(2):
            error_of(status_of, other)
            assert status_of(client, timeout=30)


@written_for("0.5.0", broken_in=("0.6.0", "0.7.0"))
def keeps_a_watch_beside_requests_that_it_cannot_send():
    with closed_url() as closed:
        client = veena.Client([URL, closed])
        with watching(client) as watch:
            for options in {"path": "/v1/topics/a b"}, {"path": "/v1/topics/\u00e4"}, {"headers": {"X-A": "a\nb"}}:
                error = error_of(client.request, **{"method": "GET", "path": "/v1/status", **options})
                assert (error.code, error.status) == ("unreachable", None)
                if RELEASE != "0.5.0":  # It kept the watch, but went to the next server.
                    assert status_of(client, timeout=30)
            assert watch.is_alive()


@contextlib.contextmanager
def watching(client):
    """Yields the thread of a watch, and checks afterwards that the watch still gets events unless it has ended."""
    events, name = [], f"watched-{time.monotonic_ns()}"

    def handle(event):
        events.append(event)
        if name in str(event):
            raise veena.Error("enough", "mine", 400)

    thread = threading.Thread(target=lambda: events.append(error_of(client.watch, "/v1/watch", handle, timeout=60)),
                              daemon=True)
    thread.start()
    eventually("the watch has an event", lambda: events)
    yield thread
    if thread.is_alive():
        veena.Client(URL).request("POST", "/v1/topics", {"name": name, "stateless": True, "partitions": 1}, timeout=30)
        thread.join()
        assert events[-1].code == "mine"


@written_for("0.6.0")
def ends_a_watch_on_a_failed_server_after_an_assignment():
    client = veena.Client(URL)
    with watching(client) as watch:
        client.urls = [URL]
        error_of(client.request, "GET", "/v1/watch", timeout=0.2)
        eventually("the watch has ended", lambda: not watch.is_alive())


@written_for("0.6.0", broken_in=("0.7.0",))
def fails_over_through_copies():
    with closed_url() as closed:
        client = veena.Client([closed, URL])
        assert [bool(succeeds(copy.copy(client))) for _ in range(3)] == [False, True, True]


@written_for("0.7.0")
def extends_the_copy_in_a_subclass():
    class Counted(veena.Client):
        def __getstate__(self):
            raise TypeError("it has a lock")

        def __copy__(self):
            other = super().__copy__()
            other.is_copy = True
            return other

    other = copy.copy(Counted(URL))
    assert other.is_copy and status_of(other, timeout=30)


@written_for("0.6.0", broken_in=("0.7.0",))
def records_assignments_in_a_subclass():
    class Recording(veena.Client):
        def __init__(self, urls):
            super().__init__(urls)
            self.changes = []

        @veena.Client.urls.setter
        def urls(self, urls):
            self.changes.append(urls)
            veena.Client.urls.fset(self, urls)

    client = Recording(URL)
    assert status_of(client, timeout=30)
    client.urls = [URL, URL]
    assert client.changes == [client.urls] == [[URL, URL]]


@written_for("0.7.0")
def extends_the_list_in_a_subclass():
    class WithFallback(veena.Client):
        urls = property(lambda self: [*veena.Client.urls.fget(self), URL], veena.Client.urls.fset)

    with closed_url() as closed:
        client = WithFallback(closed)
        assert [bool(succeeds(client)) for _ in range(3)] == [False, True, True]
        assert client.urls == [closed, URL]


@written_for("0.7.0")
def refills_its_list():
    client = veena.Client(URL)
    client.urls.clear()
    assert status_of(client, timeout=30)


@written_for("current", threads=("plain",))
def keeps_its_server_while_it_has_no_descriptor():
    with closed_url() as closed:
        client, limits = veena.Client([URL, closed]), resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            assert "Too many open files" in error_of(status_of, client).message
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert status_of(client, timeout=30)


@written_for("0.7.0")
def hands_over_on_sigterm():
    def work(_, run):
        os.kill(os.getpid(), signal.SIGTERM)
        run.sleep()

    worker = veena.Worker("jobs", work)
    worker.run()
    assert worker.leaving


@written_for("0.7.0", threads=("eventlet", "gevent"))
def leaves_signals_alone_in_a_bare_greenlet():
    handlers, ended = [], threading.Event()
    worker = veena.Worker("jobs", lambda _, run: (handlers.append(signal.getsignal(signal.SIGTERM)), worker.stop(),
                                                  run.sleep()))
    spawn = eventlet.spawn_n if THREADS == "eventlet" else gevent.spawn_raw
    spawn(lambda: (worker.run(), ended.set()))
    eventually("the worker has stopped", ended.is_set)
    assert handlers == [signal.SIG_DFL]


for program in PROGRAMS:
    program()
    print("ok", program.__name__, flush=True)
print("passed", len(PROGRAMS))
