"""End the process before a shard can start elsewhere while its work still runs here.

A Python thread cannot do that alone, because another one may hold the interpreter. On Linux, two timers of the C
library therefore follow it: one writes the message, and one calls _exit. Neither runs Python code, and neither needs
a signal, which a container's first process could not send to itself.
"""
import math
import os
import sys
import time

from .watchdog import exit_after_log

CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
LOG_S = 0.04  # how long the thread waits for its log
# The timers follow the deadline by these parts of a lease. Only the thread can kill the children, and it needs that
# time if other threads are busy.
MESSAGE_AFTER, EXIT_AFTER = 0.045, 0.055
SIGEV_THREAD, TIMER_ABSTIME = 2, 1
MESSAGE_MAX = 512


def now() -> float:
    return time.clock_gettime(CLOCK)


class _Timers:
    def __init__(self) -> None:
        import ctypes  # Python can be built without it.

        class SigEvent(ctypes.Structure):
            _fields_ = [("argument", ctypes.c_void_p), ("signal", ctypes.c_int), ("notify", ctypes.c_int),
                        ("function", ctypes.c_void_p), ("rest", ctypes.c_char * 64)]

        libc = ctypes.CDLL(None, use_errno=True)
        self._libc = libc if hasattr(libc, "timer_create") else ctypes.CDLL("librt.so.1", use_errno=True)
        self._times = (ctypes.c_long * 4)()  # struct itimerspec
        self._message = ctypes.create_string_buffer(MESSAGE_MAX)
        self._shares: list[tuple[ctypes.c_void_p, float]] = []
        calls = (libc.warnx, ctypes.addressof(self._message), MESSAGE_AFTER), (libc._exit, 1, EXIT_AFTER)
        for function, argument, share in calls:
            timer = ctypes.c_void_p()
            event = SigEvent(argument, 0, SIGEV_THREAD, ctypes.cast(function, ctypes.c_void_p))
            if self._libc.timer_create(CLOCK, ctypes.byref(event), ctypes.byref(timer)) != 0:
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
            self._shares.append((timer, share))

    def set(self, at: float, lease_s: float, message: str) -> None:
        self._message.value = message.replace("%", "").encode()[:MESSAGE_MAX - 1]  # It is the format of warnx.
        for timer, share in self._shares:
            nanoseconds = 0 if at == math.inf else int((at + share * lease_s) * 1e9)  # 0 disarms the timer.
            self._times[2], self._times[3] = divmod(nanoseconds, 10 ** 9)
            self._libc.timer_settime(timer, TIMER_ABSTIME, self._times, None)

    def close(self) -> None:
        for timer, _ in self._shares:
            self._libc.timer_delete(timer)


class Deadline:
    """The earliest moment at which a shard's work ends the process. The caller serializes the calls."""

    def __init__(self) -> None:
        self.at = math.inf
        self.name = ""  # of that shard
        self.lease_s = 0.0
        self._timers: _Timers | None = None

    def open(self) -> None:
        """Raises ImportError or OSError if the deadline will depend on the interpreter."""
        if sys.platform == "linux":
            self._timers = _Timers()

    def close(self) -> None:
        """Does nothing while work still runs, as after an interrupted handover."""
        if self._timers and self.at == math.inf:
            timers, self._timers = self._timers, None
            timers.close()

    def set(self, at: float, name: str) -> None:
        if (at, name) == (self.at, self.name):
            return
        self.at = at
        self.name = name
        if self._timers:
            self._timers.set(at, self.lease_s, "veena: " + self._describe())

    def enforce(self) -> None:
        if now() >= self.at:
            exit_after_log(self._describe, LOG_S)

    def _describe(self) -> str:
        return f"{self.name}: the work has not returned, and its lease is ending; exiting"
