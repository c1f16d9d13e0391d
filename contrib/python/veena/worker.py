"""A worker's registration and heartbeats. The rule numbers are those of docs/reference/workers.md."""
from __future__ import annotations

import asyncio
import contextlib
import inspect
import math
import re
import socket
import threading
import time
from dataclasses import dataclass
from typing import Any, Mapping, Sequence

from . import aio
from .client import TIMEOUT_S, Client, Error, lease_path
from .load import Load, list_requests
from .probes import serve_probes
from .shards import Json, Run, Shard, Shards, Work, log, now
from .signals import call_on_signals
from .watchdog import Watchdog

TICK_S = 0.1  # how often restarts and the request to stop are checked
RETRY_S, REFUSED_RETRY_S = 0.1, 1.0
REFUSALS_MAX = 3  # of the first registration; one server may lag
POLL_TIMEOUT_S = 5.0
LOAD_INTERVAL_S = 10.0
NAME_MAX = 50


@dataclass
class Session:
    id: str
    secret: str
    last: Json  # the last response, to the registration or to a heartbeat
    version: int = 0
    hinted: int = 0  # the highest version that a server has announced
    is_unanswered: bool = False

    @property
    def lease_s(self) -> float:
        return float(self.last["lease_ms"] / 1000)


class Worker:
    """Calls `work(shard, run)` in a thread for each shard that it owns.

    If `work` is an `async def`, each shard is a task on one event loop instead, which is cancelled when it must stop.
    The tasks that it has started are then cancelled too, and the shard waits for them and for its executor calls.

    Work that raises or returns while `run.is_active()` has failed. It is called again after a delay, and after three
    failures in a row the shard is offered to another worker.

    client: by default, `Client.from_env()`. Its user needs the grant `work` on the topics.
    name: the start of the worker's id, by default the host name. veena remembers crashes by name.
    addr, tags: the HOST:PORT that routes show, and tags for policies.
    reports_running: `work` calls `run.running()`. Without it, a shard counts as running as soon as it is assigned.
    http: the host and port on which to serve the probes /readyz and /healthz.
    watchdog: the most seconds that a running shard may go without calling `run.alive()`. After a miss, the shard is
        reported as failed and its work must stop. It is restarted or released only once the work has returned.
    watchdog_grace: if the work has not returned this many seconds after a miss, the process exits with status 1.
    load: called every 10 seconds for each shard, in another thread. It returns numbers such as {"jobs_per_s": 12},
        which are reported for the shard, and their sums for the worker.
    """

    def __init__(self, topics: str | Sequence[str], work: Work | aio.AsyncWork, *, client: Client | None = None,
                 name: str = "", addr: str = "", tags: Mapping[str, str] | None = None, reports_running: bool = False,
                 http: tuple[str, int] | None = None, watchdog: float | None = None, watchdog_grace: float = 10.0,
                 load: Load | None = None) -> None:
        fields = {
            "topics": [topics] if isinstance(topics, str) else list(topics),
            "name": name or re.sub(r"[^A-Za-z0-9._-]", "-", socket.gethostname())[:NAME_MAX],
            "addr": addr,
            "tags": dict(tags or {}),
        }
        self.leaving = False
        self._registration = {field: value for field, value in fields.items() if value}
        self._client = client or Client.from_env()
        self._takes_keeps_lease = True  # An override of Client.request that was written for 0.5.0 does not.
        self._reports_running, self._http = reports_running, http
        self._wake = threading.Event()  # asks for a heartbeat
        self._work, self._load = work, load
        self._loop: asyncio.AbstractEventLoop | None = None
        self._shards = Shards(self._call_work, reports_running, self._wake.set,
                              None if watchdog is None else Watchdog(watchdog, watchdog_grace))
        self._session: Session | None = None
        self._has_stopped = False
        self._last_failure = ""

    def stop(self) -> None:
        """Makes `run` hand the shards over and return. Any thread or signal handler may call it."""
        self.leaving = True

    def why_unready(self) -> str | None:
        """Returns None if the worker has a lease, and its first shards have run or veena has none for it."""
        session = self._session
        if self.leaving:
            return "it is leaving"
        if not session or not self._shards.has_lease():
            return "it has no lease"
        last = session.last
        if "ready" not in last:
            return None if self._shards.seem_ready() else "none of its shards has run"
        return None if last["ready"] else str(last["unready_reason"])

    def run(self, *, handle_signals: bool = True) -> None:
        """Serves shards until `stop` is called, and then hands them over.

        In the main thread, SIGTERM, SIGINT and SIGHUP call `stop`, unless the program handles or ignores them.
        Raises Error if veena refuses the first registration. Every later failure is logged and retried.
        """
        with call_on_signals(self.stop) if handle_signals else contextlib.nullcontext():
            if inspect.iscoroutinefunction(self._work):
                asyncio.run(self.run_async(handle_signals=False))
            else:
                self._serve()

    async def run_async(self, *, handle_signals: bool = True) -> None:
        """Like `run`, for a program that has its own event loop. Cancelling it also hands the shards over."""
        self._loop = asyncio.get_running_loop()
        with call_on_signals(self.stop) if handle_signals else contextlib.nullcontext():
            served = self._loop.run_in_executor(None, self._serve)
            is_cancelled = await aio.wait_despite_cancellation(served, self.stop)
        served.result()
        if is_cancelled:
            raise asyncio.CancelledError

    def _call_work(self, shard: Shard, run: Run) -> None:
        aio.finish(self._work(shard, run), run, self._loop)

    def _serve(self) -> None:
        with contextlib.ExitStack() as stack:
            if self._http:
                stack.enter_context(serve_probes(self._http, self.why_unready))
            self._register_first()
            heartbeats = threading.Thread(target=self._keep_session, daemon=True)
            heartbeats.start()
            stack.callback(self._leave)
            threading.Thread(target=self._poll_changes, daemon=True).start()
            if self._load:
                threading.Thread(target=self._report_load, args=(self._load,), daemon=True).start()
            while heartbeats.is_alive() and not self.leaving:
                self._shards.advance()
                time.sleep(TICK_S)
            if not self.leaving:
                raise RuntimeError("the thread that sends heartbeats has failed")

    def _request(self, method: str, path: str, body: object, keeps_lease: bool, **options: Any) -> Any:
        """Only a call shows whether the client takes `keeps_lease`, since decorators and mixins hide its signature."""
        if self._takes_keeps_lease:
            try:
                return self._client.request(method, path, body, keeps_lease=keeps_lease, **options)
            except TypeError as error:
                if "keeps_lease" not in str(error):
                    raise
                self._takes_keeps_lease = False
        previous = lease_path.set(path if keeps_lease else None)
        try:
            return self._client.request(method, path, body, **options)
        finally:
            lease_path.reset(previous)

    def _call(self, session: Session, method: str, path: str, body: object, timeout: float, *,
              keeps_lease: bool = False) -> Any:
        return self._request(method, f"/v1/workers/{session.id}{path}", body, keeps_lease, timeout=timeout,
                             headers={"X-Veena-Session": f"{session.id}:{session.secret}"})

    def _back_off(self, action: str, error: Error) -> None:
        if error.code != self._last_failure:
            log.warning("cannot %s: %s", action, error)
        self._last_failure = error.code
        time.sleep(REFUSED_RETRY_S if error.is_refusal else RETRY_S)

    def _register(self) -> None:
        response = self._request("POST", "/v1/workers", self._registration, keeps_lease=True)
        self._session = Session(response["id"], response["session"], response)
        log.info("registered as %s", response["id"])

    def _register_first(self) -> None:
        refusals = 0
        while not self._session and not self.leaving:
            try:
                self._register()
            except Error as error:
                refusals += error.is_refusal
                if refusals == REFUSALS_MAX:
                    raise
                self._back_off("register", error)

    def _heartbeat(self, session: Session) -> None:
        """Returns when the next one is due."""
        if session.is_unanswered:  # rule 1
            self._call(session, "GET", "/changes?version=1", None, session.lease_s / 3, keeps_lease=True)
            session.is_unanswered = False
        self._wake.clear()
        released, states = self._shards.report()
        body = {"version": session.version, "released": released, "leaving": self.leaving}
        if session.last.get("accepts_states"):
            body.update(reports_states=self._reports_running, states=states)
        # After a rollback the server rejects the field, so a repeated heartbeat goes without it.
        if "shards_digest" in session.last:
            body["shards_digest"] = session.last.pop("shards_digest")
        sent = now()
        try:
            response = self._call(session, "POST", "/heartbeat", body, session.lease_s / 3, keeps_lease=True)
        except Error as error:
            if error.code in ("unknown_field", "held_back") and "shards_digest" not in body:
                session.last.pop("accepts_states", None)  # The server was rolled back to a release before 0.5.0.
            raise
        if response.get("shards_unchanged"):
            response["shards"] = session.last["shards"]
        session.last, session.version, self._last_failure = response, response["version"], ""
        # Rule 2. The last quarter of the lease is the time that the work has to stop.
        self._shards.update(response["shards"], sent + 0.75 * session.lease_s)
        self._wake.wait(sent + response["heartbeat_ms"] / 1000 - now())

    def _keep_session(self) -> None:
        while not self._has_stopped and (self._session or not self.leaving):
            session = self._session
            try:
                if session:
                    self._heartbeat(session)
                else:
                    self._register()
            except Error as error:
                if not session:
                    self._back_off("register", error)
                elif error.status == 404:  # rule 7
                    self._session = None
                    self._shards.update([], -math.inf)
                else:
                    session.is_unanswered = error.status is None
                    self._back_off("send a heartbeat", error)

    def _poll_changes(self) -> None:
        while not self._has_stopped:
            session = self._session
            if not session:
                time.sleep(RETRY_S)
                continue
            known = max(session.version, session.hinted)
            try:
                version = self._call(session, "GET", f"/changes?version={known}", None, POLL_TIMEOUT_S)["version"]
            except Error as error:
                if error.status == 404:
                    self._wake.set()
                time.sleep(REFUSED_RETRY_S if error.is_refusal and error.status != 404 else RETRY_S)
                continue
            if version > max(known, session.version):
                session.hinted = version
                self._wake.set()

    def _report_load(self, load: Load) -> None:
        due = now() + LOAD_INTERVAL_S
        while not self._has_stopped:
            time.sleep(TICK_S)
            session = self._session
            if not session or now() < due:
                continue
            due = now() + LOAD_INTERVAL_S
            try:
                for body in list_requests(load, self._shards.list_active()):
                    response = self._call(session, "POST", "/stats", body, TIMEOUT_S)
                    due = max(due, now() + response.get("min_interval_s", 0))
            except Error as error:
                self._back_off("report the load", error)

    def _leave(self) -> None:
        """The work goes on until veena has chosen its successors, but for at most one lease."""
        self.leaving = True
        self._wake.set()
        session = self._session
        deadline = now() + (session.lease_s if session else 0)
        while not self._shards.leave(stop_now=now() >= deadline):
            time.sleep(TICK_S)
        self._has_stopped = True
        self._wake.set()
        session, deadline = self._session, now() + TIMEOUT_S
        while session and now() < deadline:
            try:
                self._call(session, "DELETE", "", None, TIMEOUT_S / 2)
                return
            except Error as error:
                if error.status == 404:
                    return
                self._back_off("leave", error)
