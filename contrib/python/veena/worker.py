"""A worker's registration and heartbeats. The rule numbers are those of docs/reference/workers.md."""
import asyncio
import contextlib
import inspect
import re
import socket
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from . import aio
from .client import TIMEOUT_S, Client, Error
from .deadline import Deadline, now
from .load import Load, list_requests
from .probes import serve_probes
from .run import Json, Run, Shard, Work
from .shards import NO_LEASE, Lease, Shards, log
from .signals import call_on_signals
from .warmup import Discard, Warm, Warmer
from .watchdog import Watchdog

TICK_S = 0.1  # how often the clock and the request to stop are checked; a sleep ignores a suspension
RETRY_S, REFUSED_RETRY_S = 0.1, 1.0
REFUSALS_MAX = 3  # of the first registration; one server may lag
POLL_TIMEOUT_S = 5.0
LOAD_INTERVAL_S = 10.0
NAME_MAX = 50
WARM_LIMIT_MAX = 1024


@dataclass
class Session:
    id: str
    secret: str
    last: Json  # the last response, to the registration or to a heartbeat
    version: int = 0
    hinted: int = 0  # the highest version that a server has announced
    is_unanswered: bool = False
    answered_at: float = field(default_factory=now)  # the last response to the registration or to a heartbeat
    renewed: int | None = None  # what the last probe since then has returned
    unheard_renewals: int = 0  # how many probes in a row have seen that number rise

    @property
    def lease_s(self) -> float:
        return float(self.last["lease_ms"] / 1000)


class Worker:
    """Calls `work(shard, run)` in a thread for each shard that it owns.

    If `work` is an `async def`, each shard is a task on one event loop instead, which is cancelled when it must stop.
    The tasks that it has started are then cancelled too, and the shard waits for them and for its executor calls.

    Work that raises or returns while `run.is_active()` has failed. It is called again after a delay, and after three
    failures in a row the shard is offered to another worker.

    Work that has not returned when a tenth of its lease is left ends the process with status 1, so run the program
    under a supervisor.

    topics: names, or patterns such as "tenant.*". `run.labels` has the labels of a shard's topic.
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
    warm: `warm(shard, run)` loads a shard's state before each start, which finds the result in `run.warmed`. In a
        planned move, the old owner still runs the shard meanwhile, so the token is 0, and `work` must catch up. It is
        stopped like `work`, and may be an `async def` too. A failure abandons the move, or else is a failed start.
    discard: `discard(shard, result)` cleans up a result with which no shard starts.
    warm_timeout, warm_limit: the most seconds for a warm-up, and how many moves may warm up here at once.
    handover_wait: how many seconds a worker that leaves keeps its shards running while their successors are chosen
        and warm up. The default is one lease.
    outlive_lease: keeps the process running although work has not returned by the end of its lease. The shard can then
        run in two processes, so set it only if the store checks the token of every write.
    """

    def __init__(self, topics: str | Sequence[str], work: Work | aio.AsyncWork, *, client: Client | None = None,
                 name: str = "", addr: str = "", tags: Mapping[str, str] | None = None, reports_running: bool = False,
                 http: tuple[str, int] | None = None, watchdog: float | None = None, watchdog_grace: float = 10.0,
                 load: Load | None = None, warm: Warm | None = None, discard: Discard | None = None,
                 warm_timeout: float = 600.0, warm_limit: int = 4, handover_wait: float | None = None,
                 outlive_lease: bool = False) -> None:
        if not warm_timeout > 0:
            raise ValueError("warm_timeout must be a positive number of seconds")
        if not isinstance(warm_limit, int) or not 1 <= warm_limit <= WARM_LIMIT_MAX:
            raise ValueError(f"warm_limit must be an integer from 1 to {WARM_LIMIT_MAX}")
        if handover_wait is not None and not handover_wait >= 0:
            raise ValueError("handover_wait must not be negative")
        names = [topics] if isinstance(topics, str) else list(topics)
        fields = {
            "topics": names,
            "knows_patterns": any("*" in topic for topic in names),
            "name": name or re.sub(r"[^A-Za-z0-9._-]", "-", socket.gethostname())[:NAME_MAX],
            "addr": addr,
            "tags": dict(tags or {}),
        }
        self.leaving = False
        self._registration = {field: value for field, value in fields.items() if value}
        self._client = client or Client.from_env()
        self._reports_running, self._http = reports_running, http
        self._wake = threading.Event()  # asks for a heartbeat
        self._work, self._load = work, load
        self._warm, self._discard = warm, discard
        self._warm_limit = warm_limit
        self._handover_wait = handover_wait
        self._aio = aio.Loop()
        self._deadline = None if outlive_lease else Deadline()
        warmer = Warmer(self._call_warm, self._call_discard, warm_timeout) if warm else None
        self._shards = Shards(self._call_work, reports_running, self._wake.set,
                              None if watchdog is None else Watchdog(watchdog, watchdog_grace), warmer, self._deadline)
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
        if session.last.get("ready"):
            return None
        return str(session.last.get("unready_reason", "it has just registered"))

    def run(self, *, handle_signals: bool = True) -> None:
        """Serves shards until `stop` is called, and then hands them over.

        In the main thread, SIGTERM, SIGINT and SIGHUP call `stop`, unless the program handles or ignores them.
        Raises Error if veena refuses the first registration. Every later failure is logged and retried.
        """
        with call_on_signals(self.stop) if handle_signals else contextlib.nullcontext():
            if any(map(inspect.iscoroutinefunction, (self._work, self._warm, self._discard))):
                asyncio.run(self.run_async(handle_signals=False))
            else:
                self._serve()

    async def run_async(self, *, handle_signals: bool = True) -> None:
        """Like `run`, for a program that has its own event loop. Cancelling it also hands the shards over."""
        self._aio.loop = asyncio.get_running_loop()
        with call_on_signals(self.stop) if handle_signals else contextlib.nullcontext():
            served = self._aio.loop.run_in_executor(None, self._serve)
            is_cancelled = await aio.wait_despite_cancellation(served, self.stop)
        served.result()
        if is_cancelled:
            raise asyncio.CancelledError

    def _call_work(self, shard: Shard, run: Run) -> None:
        self._aio.finish_work(self._work(shard, run), run)

    def _call_warm(self, shard: Shard, run: Run) -> Any:
        assert self._warm
        return self._aio.finish_call(self._warm(shard, run), run)

    def _call_discard(self, shard: Shard, result: Any) -> None:
        if self._discard:
            self._aio.finish_call(self._discard(shard, result), None)

    def _serve(self) -> None:
        with contextlib.ExitStack() as stack:
            if self._http:
                stack.enter_context(serve_probes(self._http, self.why_unready))
            if self._deadline:
                stack.callback(self._deadline.close)
                try:
                    self._deadline.open()
                except (ImportError, OSError) as error:
                    log.warning("work that holds the interpreter can outlive its lease: %s", error)
            self._register_first()
            heartbeats = threading.Thread(target=self._keep_session, daemon=True)
            heartbeats.start()
            stack.callback(self._shards.await_warmups)
            stack.callback(self._leave)
            threading.Thread(target=self._poll_changes, daemon=True).start()
            if self._load:
                threading.Thread(target=self._report_load, args=(self._load,), daemon=True).start()
            while heartbeats.is_alive() and not self.leaving:
                time.sleep(min(self._shards.advance(), TICK_S))
            if not self.leaving:
                raise RuntimeError("the thread that sends heartbeats has failed")

    def _call(self, session: Session, method: str, path: str, body: object, timeout: float, *,
              keeps_lease: bool = False) -> Any:
        return self._client.request(method, f"/v1/workers/{session.id}{path}", body, keeps_lease=keeps_lease,
                                    timeout=timeout, headers={"X-Veena-Session": f"{session.id}:{session.secret}"})

    def _back_off(self, action: str, error: Error) -> None:
        if error.code != self._last_failure:
            log.warning("cannot %s: %s", action, error)
        self._last_failure = error.code
        time.sleep(REFUSED_RETRY_S if error.is_refusal else RETRY_S)

    def _register(self) -> None:
        response = self._client.request("POST", "/v1/workers", self._registration, keeps_lease=True)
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

    def _probe(self, session: Session) -> bool:
        """Rule 1. Returns whether veena keeps renewing a lease of which the worker does not hear."""
        before, session.renewed = session.renewed, None
        response = self._call(session, "GET", "/changes?version=1", None, session.lease_s / 3, keeps_lease=True)
        session.renewed = response.get("renewed")
        has_risen = before is not None and session.renewed is not None and session.renewed > before
        session.unheard_renewals = session.unheard_renewals + 1 if has_risen else 0
        return session.unheard_renewals >= 2 and now() - session.answered_at >= session.lease_s

    def _await_expiry(self, session: Session) -> None:
        """Raises the 404 with which veena says that it has forgotten the worker."""
        log.warning("veena gets the heartbeats, but its responses are lost; waiting for the lease to expire")
        while not self._has_stopped:
            time.sleep(session.last["heartbeat_ms"] / 2000)
            try:
                self._probe(session)
            except Error as error:
                if error.status == 404:
                    raise

    def _heartbeat(self, session: Session) -> None:
        """Returns when the next one is due."""
        if session.is_unanswered:  # rule 1
            if self._probe(session):
                self._await_expiry(session)
                return
            session.is_unanswered = False
        self._wake.clear()
        released, states = self._shards.report()
        body = {"version": session.version, "released": released, "leaving": self.leaving,
                "reports_states": self._reports_running or self._warm is not None, "states": states}
        if self._warm and session.last.get("accepts_warming"):
            body["warm_limit"] = self._warm_limit
            body["warmed"] = self._shards.report_warmups()
        # The heartbeat after a failed one must go without the digest.
        if "shards_digest" in session.last:
            body["shards_digest"] = session.last.pop("shards_digest")
        sent = now()
        response = self._call(session, "POST", "/heartbeat", body, session.lease_s / 3, keeps_lease=True)
        session.answered_at, session.renewed = now(), None
        for item in response["shards"] + response.setdefault("warmups", []):
            item["labels"] = response.get("topic_labels", {}).get(item["topic"], {})
        if response.get("shards_unchanged"):
            response["shards"] = session.last["shards"]
            response["warmups"] = session.last["warmups"]
        session.last, session.version, self._last_failure = response, response["version"], ""
        self._shards.accepts_warming = response.get("accepts_warming", False)
        if self._deadline:
            self._deadline.lease_s = session.lease_s
        lease = Lease(*(sent + share * session.lease_s for share in (0.75, 0.9)))  # rule 2
        self._shards.update(response["shards"], response["warmups"], lease)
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
                    self._shards.update([], [], NO_LEASE)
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
        """The work goes on until veena has chosen its successors, but for at most `handover_wait`."""
        self.leaving = True
        self._wake.set()
        session = self._session
        wait_s = session.lease_s if session else 0
        if session and self._handover_wait is not None:
            wait_s = self._handover_wait
        try:
            self._hand_over(now() + wait_s)
        except BaseException:  # such as a second Ctrl-C. The process can outlive it, and so can the work.
            threading.Thread(target=self._hand_over, args=(now(),), daemon=True).start()
            raise

    def _hand_over(self, deadline: float) -> None:
        while not self._shards.leave(stop_now=now() >= deadline):
            time.sleep(min(self._shards.advance(), TICK_S))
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
