"""What a program's functions get for each call."""
import math
import threading
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from .deadline import now

type Json = dict[str, Any]


class Shard(NamedTuple):
    """One ownership of a partition. Send the fencing token with every write: each new owner has a higher one."""

    topic: str
    number: int
    token: int


class Run:
    """One call of the work function, or a warm-up. The function must return soon after `is_active` has become false."""

    def __init__(self, shard_count: int, stop_at: float, on_running: Callable[[Run, int], None],
                 on_end: Callable[[Run, BaseException | None], None] = lambda run, error: None) -> None:
        self.shard_count = shard_count  # When the topic grows, every shard is started again.
        self.labels: Mapping[str, str] = {}  # the topic's, when this call began
        self.warmed: Any = None  # what the worker's function `warm` has returned for this call
        self._stop_at = stop_at
        self._exit_at = math.inf  # Unless the work has returned by then, it ends the process.
        self._on_running = on_running
        self._on_end = on_end  # for work that has ended, with this error, while something that it started goes on
        self._on_stop: Callable[[], object] = lambda: None
        self._stopped = threading.Event()
        self._fed_at = math.inf  # The watchdog does not count while the shard starts.
        self._feeds_itself = False
        self._began_at = now()
        self._start_due_at = math.inf  # Until the first feeding, the watchdog counts from this moment.

    def is_active(self) -> bool:
        """Whether the work may go on. It reads the clock, so it is accurate even just after the process was frozen."""
        if now() >= self._stop_at:
            self._stop()
        return not self._stopped.is_set()

    def sleep(self, seconds: float = math.inf) -> bool:
        """Waits for that long, or until the work has to stop. Returns `is_active()`."""
        if self.is_active():  # The worker wakes it when the lease runs low, so a sleeping shard costs nothing.
            self._stopped.wait(None if seconds >= threading.TIMEOUT_MAX else max(seconds, 0))
        return self.is_active()

    def running(self, port: int = 0) -> None:
        """Reports that the shard has finished starting. Its route shows `port`, if given, in place of the worker's."""
        if not isinstance(port, int) or not 0 <= port <= 65535:
            raise ValueError(f"{port!r} is not a valid port")
        self._on_running(self, port)

    def alive(self) -> None:
        """Tells the watchdog that the work makes progress. Call it while the work is idle or cleans up, too."""
        self._fed_at, self._feeds_itself = now(), True

    def _stop(self) -> None:
        if not self._stopped.is_set():
            self._stopped.set()
            self._on_stop()

    def _feed_by_default(self, time: float) -> None:
        """Feeds a watchdog that has begun to count, unless the work has shown that it does so itself."""
        if not self._feeds_itself and self._fed_at != math.inf:
            self._fed_at = time


type Work = Callable[[Shard, Run], None]
