"""The shards of a worker, with one thread for each. The rule numbers are those of docs/reference/workers.md."""
import functools
import logging
import math
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from .deadline import Deadline, now
from .run import Json, Run, Shard, Work
from .warmup import Warmer, Warmup
from .watchdog import Watchdog

FIRST_DELAY_S, DELAY_MAX_S = 0.5, 30.0  # before a restart; it doubles with each failure in a row
ATTEMPTS = 3  # A shard is released with an error after this many failures under one token.
STABLE_S = 60.0  # A failure begins a new row if the previous restart succeeded, and was this long ago.
SLOW_STOP_S = 30.0  # Work that takes longer to stop is logged.
LAST_CLEANUP_S = 10.0  # for the cancelled warm-ups of a worker that has left
ITEMS_MAX = 4096  # in each list of a heartbeat
REASON_MAX = 200  # bytes

log = logging.getLogger("veena")


class Lease(NamedTuple):
    stop_at: float  # The work must begin to stop.
    exit_at: float  # Work that has not returned ends the process.


NO_LEASE = Lease(-math.inf, -math.inf)
ENDLESS_LEASE = Lease(math.inf, math.inf)


class Failure(NamedTuple):
    reason: str
    is_repeated: bool  # It continues a row of failures.


@dataclass
class Slot:
    """The state of one topic and partition, across its tokens."""

    name: str
    grant: Json | None = None  # as the last response listed it
    offer: Json | None = None  # the item of `warmups`, if veena plans to move it here
    warmup: Warmup | None = None  # for the offer, or for the next run
    last_warmup: Warmup | None = None  # It may have been cancelled, and not have returned.
    run: Run | None = None
    run_token: int = 0
    thread: threading.Thread | None = None
    exit_timer: threading.Timer | None = None  # set when the run misses the watchdog
    warn_at: float = math.inf
    delay_s: float = 0.0
    retry_at: float = 0.0
    start_s: float = math.inf  # how long the last successful start took
    # The fields below belong to the listed token.
    state: str = "starting"  # It stays "failed" until a later attempt runs.
    failure: str = ""
    port: int = 0
    attempts: int = 0
    is_released: bool = False
    missed: Failure | None = None  # The run has failed, as by missing the watchdog, and has yet to return.

    def describe_failure(self, reason: str) -> Failure:
        is_repeated = self.delay_s > 0 and (self.state == "failed" or now() < self.retry_at + STABLE_S)
        return Failure(_shorten(reason, REASON_MAX), is_repeated)

    def is_unused(self) -> bool:
        has_warmup_left = self.last_warmup and not self.last_warmup.has_ended.is_set()
        return not (self.grant or self.offer or self.run or self.warmup or has_warmup_left)

    def state_to_report(self, accepts_warming: bool) -> str:
        return "starting" if self.state == "warming" and not accepts_warming else self.state

    def has_news(self, accepts_warming: bool) -> bool:
        """It is never true with a server that lists no states, because that server would reject them."""
        grant = self.grant
        if not grant or grant["release"] or self.is_released:
            return False
        known = "warming" if grant.get("warming") else grant["state"]
        return (known, grant.get("port", 0)) != (self.state_to_report(accepts_warming), self.port)


def _differ(old: Json | None, new: Json | None, *fields: str) -> bool:
    return old is None or new is None or any(old[field] != new[field] for field in fields)


def _name_of(item: Json) -> str:
    return f"{item['topic']}/{item['partition']}"


def _shorten(text: str, size: int) -> str:
    return text.encode(errors="replace")[:size].decode(errors="ignore")


def _find_innermost(error: BaseException) -> BaseException:
    seen = set()
    while id(error) not in seen:  # Causes can form a cycle.
        seen.add(id(error))
        error = error.exceptions[0] if isinstance(error, BaseExceptionGroup) else error.__cause__ or error
    return error


def _describe_end(error: BaseException | None) -> str:
    if error is None:
        return "the work returned while its shard was active"
    innermost = _find_innermost(error)
    outer, inner = (" ".join(f"{type(each).__name__}: {each}".split()) for each in (error, innermost))
    if innermost is error or str(innermost) and str(innermost) in _shorten(outer, REASON_MAX):
        return outer
    return f"{_shorten(outer, REASON_MAX // 3)}; caused by {inner}"


class Shards:
    """Starts and stops the work. `on_news` asks for a heartbeat."""

    def __init__(self, work: Work, reports_running: bool, on_news: Callable[[], None],
                 watchdog: Watchdog | None, warmer: Warmer | None, deadline: Deadline | None) -> None:
        self._work, self._reports_running, self._on_news = work, reports_running, on_news
        self._watchdog = watchdog
        self._warmer = warmer
        self._deadline = deadline
        self.accepts_warming = False  # as the last response declared
        self._lock = threading.RLock()
        self._slots: dict[str, Slot] = {}
        self._lease = NO_LEASE
        self._due_at = math.inf  # No slot needs attention before then.
        self._is_leaving = False

    def update(self, grants: list[Json], offers: list[Json], lease: Lease) -> None:
        """Applies `shards` and `warmups` of a response."""
        listed = {_name_of(grant): grant for grant in grants}
        offered = {_name_of(offer): offer for offer in offers}
        with self._lock:
            self._lease = lease
            for name in listed | offered:
                if name not in self._slots:
                    self._slots[name] = Slot(name)
            for name, slot in list(self._slots.items()):
                self._relist(slot, listed.get(name))
                slot.offer = offered.get(name)
                if slot.is_unused() and now() > slot.retry_at + STABLE_S:
                    del self._slots[name]
            self._find_deadline()
            self._advance_all()

    def advance(self) -> float:
        """Does what is due, and returns the seconds until more is. Call it several times a second all the same."""
        with self._lock:
            if self._deadline:
                self._deadline.enforce()
                self._check_by(self._deadline.at)
            if now() >= self._due_at:
                self._advance_all()
            return max(self._due_at - now(), 0)

    def report(self) -> tuple[list[Json], list[Json]]:
        """Returns `released` and `states` for the next heartbeat."""
        released, states = [], []
        with self._lock:
            for slot in self._slots.values():
                if not slot.grant or not (slot.is_released or slot.has_news(self.accepts_warming)):
                    continue
                item = {field: slot.grant[field] for field in ("topic", "partition", "token")}
                if slot.is_released:  # rule 5
                    released.append({**item, "error": slot.failure} if slot.attempts >= ATTEMPTS else item)
                else:
                    state = slot.state_to_report(self.accepts_warming)
                    states.append({**item, "state": state, "error": slot.failure, "port": slot.port})
        return released[:ITEMS_MAX], states[:ITEMS_MAX]

    def report_warmups(self) -> list[Json]:
        """Returns `warmed` for the next heartbeat."""
        warmed = []
        with self._lock:
            for slot in self._slots.values():
                warmup = slot.warmup
                if not warmup or not warmup.is_for_move or warmup.item.get("warm"):
                    continue
                item = {field: warmup.item[field] for field in ("topic", "partition", "move_id")}
                if warmup.failure:
                    warmed.append({**item, "error": warmup.failure})
                elif warmup.is_ready:
                    warmed.append(item)
        return warmed[:ITEMS_MAX]

    def leave(self, stop_now: bool) -> bool:
        """Starts no further work, and optionally stops what is left. Returns whether all work has ended."""
        with self._lock:
            self._is_leaving = True
            runs = [slot.run for slot in self._slots.values() if slot.run]
            if stop_now:
                for run in runs:
                    run._stop()
            self._advance_all()
            return not runs

    def await_warmups(self) -> None:
        """Gives the cancelled warm-ups of a worker that has left some time to clean up."""
        with self._lock:
            warmups = {slot.name: slot.last_warmup for slot in self._slots.values() if slot.last_warmup}
        limit = now() + LAST_CLEANUP_S
        for name, warmup in warmups.items():
            if not warmup.has_ended.wait(max(limit - now(), 0)):
                log.warning("%s: its cancelled warm-up has not returned; leaving without it", name)

    def list_active(self) -> list[Json]:
        """Returns the grants whose work is under way."""
        with self._lock:
            return [slot.grant for slot in self._slots.values() if slot.grant and slot.run and slot.run.is_active()]

    def has_lease(self) -> bool:
        return now() < self._lease.stop_at

    def _lease_of(self, grant: Json) -> Lease:
        return ENDLESS_LEASE if grant["write_without_lease"] else self._lease

    def _find_deadline(self) -> None:
        if self._deadline:
            deadlines = ((slot.run._exit_at, slot.name) for slot in self._slots.values() if slot.run)
            self._deadline.set(*min(deadlines, default=(math.inf, "")))

    def _check_by(self, time: float) -> None:
        if time < self._due_at:
            self._due_at = time

    def _relist(self, slot: Slot, grant: Json | None) -> None:
        run = slot.run
        if grant is not slot.grant:  # An unchanged list repeats its objects.
            if _differ(slot.grant, grant, "token"):
                slot.state, slot.failure, slot.port = "starting", "", 0
                slot.attempts, slot.is_released, slot.missed = 0, False, None
            if run and _differ(slot.grant, grant, "token", "release", "count", "write_without_lease"):
                run._stop()  # rules 4 and 6
        # Rule 2. Work keeps its lease while it stops, for as long as its token is listed.
        if run and grant and grant["token"] == slot.run_token:
            run._stop_at, run._exit_at = self._lease_of(grant)
        slot.grant = grant

    def _advance_all(self) -> None:
        self._due_at = math.inf
        for slot in self._slots.values():
            self._advance(slot)

    def _advance(self, slot: Slot) -> None:
        grant = slot.grant
        if self._warmer:
            self._advance_warmup(slot, self._warmer)
        if slot.run:  # rule 3
            self._check_watchdog(slot)
            self._check_stop(slot, slot.run)
        elif not grant or slot.is_released:
            return
        elif grant["release"] or self._is_leaving or slot.attempts >= ATTEMPTS:
            slot.is_released = True
            self._on_news()
        elif now() < slot.retry_at:
            self._check_by(slot.retry_at)
        elif now() < self._lease_of(grant).stop_at and (not self._warmer or slot.warmup and slot.warmup.is_ready):
            self._start(slot, grant)
            self._advance(slot)

    def _find_item_to_warm(self, slot: Slot) -> Json | None:
        if slot.run or self._is_leaving:
            return None
        if slot.grant and not (slot.grant["release"] or slot.is_released or slot.attempts >= ATTEMPTS):
            return slot.grant
        return slot.offer

    def _advance_warmup(self, slot: Slot, warmer: Warmer) -> None:
        item = self._find_item_to_warm(slot)
        if slot.warmup and not (item and slot.warmup.fits(item)):
            slot.warmup.end(is_taken=False)
            slot.warmup = None
        if item and not slot.warmup and (item is slot.offer or now() >= slot.retry_at):
            slot.warmup = Warmup(warmer, item, slot.last_warmup, functools.partial(self._finish_warmup, slot))
            slot.last_warmup = slot.warmup
        warmup = slot.warmup
        if not (item and warmup):
            return
        warmup.item = item
        if warmup.is_ready or warmup.failure:
            return
        if now() >= warmup.due_at:
            # The function may ignore its cancellation, and then another attempt here could not even begin.
            self._fail_warmup(slot, warmup, f"the warm-up took longer than {warmer.timeout_s:g} s", is_final=True)
            return
        self._check_by(warmup.due_at)
        if not warmup.is_for_move and slot.state == "starting":
            self._set_state(slot, "warming")

    def _finish_warmup(self, slot: Slot, warmup: Warmup, error: BaseException | None) -> None:
        with self._lock:
            if not warmup.run.is_active():
                return
            if error is not None:
                log.error("%s: the warm-up raised an exception", slot.name, exc_info=error)
                self._fail_warmup(slot, warmup, "the warm-up failed: " + _describe_end(error), is_final=False)
            else:
                warmup.is_ready = True
                if warmup.is_for_move:
                    self._on_news()
            self._advance(slot)

    def _fail_warmup(self, slot: Slot, warmup: Warmup, reason: str, is_final: bool) -> None:
        warmup.end(is_taken=False)
        if warmup.is_for_move:
            warmup.failure = _shorten(reason, REASON_MAX)
            log.warning("%s: %s; abandoning its move", slot.name, reason)
            self._on_news()
        else:
            slot.warmup = None
            self._note_failure(slot, slot.describe_failure(reason), is_final)

    def _check_watchdog(self, slot: Slot) -> None:
        """It also watches work that has to stop, because a hang there would block the handover forever."""
        run, watchdog = slot.run, self._watchdog
        if not (run and watchdog and slot.thread) or slot.exit_timer:
            return
        if self._is_leaving and not run.is_active():  # A start that hangs must not keep the process from exiting.
            run._start_due_at = min(run._start_due_at, now())
        since = run._start_due_at if run._fed_at == math.inf else run._fed_at
        if now() < since + watchdog.limit_s:
            self._check_by(min(since, now()) + watchdog.limit_s)  # It may begin to count at any moment.
            return
        slot.exit_timer = watchdog.schedule_exit(slot.thread)
        reason = f"the watchdog was not fed for {watchdog.limit_s:g} s"
        if run.is_active():
            self._stop_as_failed(slot, run, reason)
        log.warning("%s: %s; the work has %g s to return", slot.name, reason, watchdog.grace_s)

    def _stop_as_failed(self, slot: Slot, run: Run, reason: str) -> None:
        slot.missed = slot.describe_failure(reason)
        self._set_state(slot, "failed", slot.missed.reason)
        run._stop()

    def _check_stop(self, slot: Slot, run: Run) -> None:
        """Stops work whose lease runs low, and logs work that is slow to stop."""
        if run.is_active():
            self._check_by(run._stop_at)
        elif now() >= slot.warn_at:
            log.warning("%s: the work has not returned although it must stop; the shard waits for it", slot.name)
            slot.warn_at = math.inf
        else:
            slot.warn_at = min(slot.warn_at, now() + SLOW_STOP_S)
            self._check_by(slot.warn_at)

    def _start(self, slot: Slot, grant: Json) -> None:
        def on_running(run: Run, port: int) -> None:
            with self._lock:
                if run.is_active():
                    if slot.state != "running":
                        slot.start_s = now() - run._began_at
                    slot.port = port
                    run._fed_at = now()
                    self._set_state(slot, "running")

        def on_end(run: Run, error: BaseException | None) -> None:
            with self._lock:
                run._start_due_at = min(run._start_due_at, now())
                if run.is_active():
                    log.warning("%s: %s; waiting for what it has started", slot.name, _describe_end(error),
                                exc_info=error)
                    self._stop_as_failed(slot, run, _describe_end(error))

        shard = Shard(grant["topic"], grant["partition"], grant["token"])
        lease = self._lease_of(grant)
        run = Run(grant["count"], lease.stop_at, on_running, on_end)
        run._exit_at = lease.exit_at
        if self._deadline and lease.exit_at < self._deadline.at:  # The work may take the interpreter at once.
            self._deadline.set(lease.exit_at, slot.name)
        if slot.warmup:
            run.warmed = slot.warmup.result
            slot.warmup.end(is_taken=True)
            slot.warmup = None
        run.labels = dict(grant.get("labels", {}))
        if slot.state == "failed":  # What made the last run fail may now make its restart hang.
            run._start_due_at = now() + 2 * slot.start_s
        slot.thread = threading.Thread(target=self._call, args=(slot, shard, run), name=slot.name)
        slot.thread.start()
        slot.run, slot.warn_at = run, math.inf
        slot.run_token = shard.token
        if not self._reports_running:
            run.running()
        elif slot.state == "warming":
            self._set_state(slot, "starting")

    def _set_state(self, slot: Slot, state: str, failure: str = "") -> None:
        slot.state, slot.failure = state, failure
        if slot.has_news(self.accepts_warming):
            self._on_news()

    def _call(self, slot: Slot, shard: Shard, run: Run) -> None:
        failure = _describe_end(None)
        try:
            self._work(shard, run)
        except BaseException as error:  # In a thread, even sys.exit() ends only this shard's work.
            log.exception("%s: the work raised an exception", slot.name)
            failure = _describe_end(error)
        with self._lock:
            if slot.exit_timer:
                slot.exit_timer.cancel()
            if slot.missed or run.is_active():
                self._note_failure(slot, slot.missed or slot.describe_failure(failure))
            elif slot.state == "running":
                self._set_state(slot, "starting")
            run._stop()
            slot.run = slot.thread = slot.exit_timer = slot.missed = None
            if self._deadline and self._deadline.name == slot.name:
                self._find_deadline()
            self._advance(slot)

    def _note_failure(self, slot: Slot, noted: Failure, is_final: bool = False) -> None:
        failure = noted.reason
        if noted.is_repeated:
            slot.delay_s, slot.attempts = min(2 * slot.delay_s, DELAY_MAX_S), slot.attempts + 1
        else:
            slot.delay_s, slot.attempts = FIRST_DELAY_S, 1
        # It has used its attempts under an earlier token, and the long delays would keep it from running elsewhere.
        if is_final or slot.delay_s >= FIRST_DELAY_S * 2 ** ATTEMPTS:
            slot.attempts = ATTEMPTS
        slot.retry_at = now() + slot.delay_s
        self._set_state(slot, "failed", failure)
        if slot.attempts < ATTEMPTS:
            log.warning("%s: %s; restarting it in %g s", slot.name, failure, slot.delay_s)
        else:
            log.warning("%s: %s; releasing the shard after %d failures", slot.name, failure, slot.attempts)
