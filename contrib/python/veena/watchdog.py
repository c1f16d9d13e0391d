"""End the process if work that has missed its watchdog does not return. Python cannot kill a thread."""
import logging
import multiprocessing.util
import os
import sys
import threading
import traceback
from collections.abc import Callable
from dataclasses import dataclass

LAST_LOG_S = 1.0

log = logging.getLogger("veena")


def _describe_hang(thread: threading.Thread) -> str:
    frames = sys._current_frames()
    # A coroutine that blocks the event loop is usually on the main thread.
    stacks = [f"Thread {each.name}:\n" + "".join(traceback.format_stack(frames[each.ident]))
              for each in (thread, threading.main_thread()) if each.ident in frames]
    return f"{thread.name}: the work has not returned after it missed the watchdog; exiting\n" + "".join(stacks)


def exit_after_log(describe: Callable[[], str], timeout_s: float) -> None:
    """It does not rely on the log, which may be what the work hangs on."""
    try:
        message = describe()  # first, because it has the stacks of threads that may be waiting for a child
        # The main thread may be waiting for a child. It must not then end the process silently, with its own status.
        multiprocessing.util.Finalize(None, threading.Event().wait, exitpriority=-1)
        for child in multiprocessing.active_children():  # They would work beside the shards' next owners.
            child.kill()
        logger = threading.Thread(target=log.critical, args=("%s", message), daemon=True)
        logger.start()
        logger.join(timeout_s)
    finally:
        os._exit(1)


@dataclass(frozen=True)
class Watchdog:
    limit_s: float
    grace_s: float

    def __post_init__(self) -> None:
        if not (self.limit_s > 0 and self.grace_s > 0):
            raise ValueError("watchdog and watchdog_grace must be positive numbers of seconds")

    def schedule_exit(self, thread: threading.Thread) -> threading.Timer:
        """Returns the timer to cancel once the thread's work has returned."""
        timer = threading.Timer(min(self.grace_s, threading.TIMEOUT_MAX), exit_after_log,
                                (lambda: _describe_hang(thread), LAST_LOG_S))
        timer.daemon = True
        timer.start()
        return timer
