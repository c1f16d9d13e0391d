"""Programs that rely on what the README of the Python package promises.

    programs.py THREADS

THREADS is plain, eventlet or gevent. VEENA_URL names a server that has the stateless topic `jobs`, with one shard.
"""
import sys

if sys.argv[1] == "eventlet":
    import eventlet
    eventlet.monkey_patch()
elif sys.argv[1] == "gevent":
    import gevent.monkey
    gevent.monkey.patch_all()

import contextlib
import copy
import os
import pickle
import resource
import signal
import socket
import threading
import time

import veena

THREADS = sys.argv[1]
URL = os.environ["VEENA_URL"]
PROGRAMS = []


def program(threads=("plain", "eventlet", "gevent")):
    def add(function):
        if THREADS in threads:
            PROGRAMS.append(function)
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


@program()
def repeats_requests_to_a_host_name():
    client = veena.Client(URL.replace("127.0.0.1", "localhost"))
    for timeout in 30, None, 30:
        assert status_of(client, timeout=timeout)["role"] == "leader"


@program()
def goes_on_after_errors():
    with closed_url() as closed:
        client = veena.Client([closed, URL])
        error = error_of(status_of, client)
        assert (error.code, error.status, error.is_refusal) == ("unreachable", None, False)
        error = error_of(client.request, "GET", "/v1/topics/missing", timeout=30)
        assert (error.code, error.status, error.is_refusal) == ("topic_not_found", 404, True)
        assert status_of(client, timeout=30)
        assert client.urls == [closed, URL]


@program()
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


@program()
def copies_a_client():
    with closed_url() as closed:
        client = veena.Client(URL)
        for other in copy.copy(client), copy.deepcopy(client), pickle.loads(pickle.dumps(client)):
            assert status_of(other, timeout=30)
            other.urls = [closed]
            error_of(status_of, other)
            assert status_of(client, timeout=30)


@program()
def copies_a_subclass_with_slots():
    class Tagged(veena.Client):
        __slots__ = ("tag",)

    client = Tagged(URL)
    client.tag = "mine"
    for other in copy.copy(client), copy.deepcopy(client):
        assert other.tag == "mine" and status_of(other, timeout=30)


@program()
def discovers_its_servers():
    class Discovering(veena.Client):
        urls = property(lambda _: [URL], lambda *_: None)

    with closed_url() as closed:
        assert status_of(Discovering(closed), timeout=30)


@program()
def ends_a_watch_from_its_handler():
    client, cause = veena.Client(URL), KeyError()

    def end(event):
        assert event["cluster"]
        raise veena.Error("enough", "mine", 400) from cause

    error = error_of(client.watch, "/v1/topics/jobs/routes/watch", end, timeout=None)
    assert (error.code, error.__cause__) == ("mine", cause)
    assert status_of(client, timeout=30)


@program()
def follows_routes_beside_a_request_that_fails():
    client = veena.Client(URL)
    routes = veena.Routes("jobs", client)
    with running_worker(client):
        eventually("the route has an owner", lambda: routes.lookup("key").owner)
        error_of(client.request, "GET", "/v1/watch", timeout=0.2)  # A stream never ends.
        assert status_of(client, timeout=30)
    eventually("the route has no owner", lambda: not routes.lookup("key").alive)


@program()
def finds_a_server_after_a_failure():
    with closed_url() as closed:
        client = veena.Client([URL, closed])
        with running_worker(client):
            error_of(client.request, "GET", "/v1/watch", timeout=0.2)
            eventually("a request succeeds", lambda: succeeds(client))


def succeeds(client):
    with contextlib.suppress(veena.Error):
        return status_of(client)


@program()
def configures_a_subclass_from_the_environment():
    class Named(veena.Client):
        def __init__(self, urls, **options):
            super().__init__(urls, **options)

    client = Named.from_env()
    assert isinstance(client, Named) and status_of(client, timeout=30)


@program()
def leaves_signals_alone_in_another_thread():
    with running_worker(veena.Client(URL)):
        assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


@program()
def sees_which_requests_keep_the_lease():
    marked = set()

    class Traced(veena.Client):
        def request(self, method, path, body=None, *, keeps_lease, **options):
            marked.add((path.rpartition("/")[2], keeps_lease))
            return super().request(method, path, body, keeps_lease=keeps_lease, **options)

    with running_worker(Traced(URL)):
        assert {("workers", True), ("heartbeat", True)} <= marked


@program()
def assigns_its_servers_as_text():
    with closed_url() as closed:
        client = veena.Client(closed)
        client.urls = f"{URL}/, {closed}"
        assert (client.urls, client.count_addresses()) == ([URL, closed], 2)
        with contextlib.suppress(ValueError):
            client.urls = []
        assert status_of(client, timeout=30)


@program()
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


@program()
def keeps_a_watch_beside_requests_that_it_cannot_send():
    with closed_url() as closed:
        client = veena.Client([URL, closed])
        with watching(client) as watch:
            for options in {"path": "/v1/topics/a b"}, {"path": "/v1/topics/\u00e4"}, {"headers": {"X-A": "a\nb"}}:
                error = error_of(client.request, **{"method": "GET", "path": "/v1/status", **options})
                assert (error.code, error.status) == ("unreachable", None)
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


@program()
def ends_a_watch_on_a_failed_server_after_an_assignment():
    client = veena.Client(URL)
    with watching(client) as watch:
        client.urls = [URL]
        error_of(client.request, "GET", "/v1/watch", timeout=0.2)
        eventually("the watch has ended", lambda: not watch.is_alive())


@program()
def fails_over_through_copies():
    with closed_url() as closed:
        client = veena.Client([closed, URL])
        assert [bool(succeeds(copy.copy(client))) for _ in range(3)] == [False, True, True]


@program()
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


@program()
def extends_the_list_in_a_subclass():
    class WithFallback(veena.Client):
        urls = property(lambda self: [*veena.Client.urls.fget(self), URL], veena.Client.urls.fset)

    with closed_url() as closed:
        client = WithFallback(closed)
        assert [bool(succeeds(client)) for _ in range(3)] == [False, True, True]
        assert client.urls == [closed, URL]


@program()
def refills_its_list():
    client = veena.Client(URL)
    client.urls.clear()
    assert status_of(client, timeout=30)


@program(threads=("plain",))
def keeps_its_server_while_it_has_no_descriptor():
    with closed_url() as closed:
        client, limits = veena.Client([URL, closed]), resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            assert "Too many open files" in error_of(status_of, client).message
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert status_of(client, timeout=30)


@program()
def hands_over_on_sigterm():
    def work(_, run):
        os.kill(os.getpid(), signal.SIGTERM)
        run.sleep()

    worker = veena.Worker("jobs", work)
    worker.run()
    assert worker.leaving


@program(threads=("eventlet", "gevent"))
def leaves_signals_alone_in_a_bare_greenlet():
    handlers, ended = [], threading.Event()
    worker = veena.Worker("jobs", lambda _, run: (handlers.append(signal.getsignal(signal.SIGTERM)), worker.stop(),
                                                  run.sleep()))
    spawn = eventlet.spawn_n if THREADS == "eventlet" else gevent.spawn_raw
    spawn(lambda: (worker.run(), ended.set()))
    eventually("the worker has stopped", ended.is_set)
    assert handlers == [signal.SIG_DFL]


for each in PROGRAMS:
    each()
    print("ok", each.__name__, flush=True)
print("passed", len(PROGRAMS))
