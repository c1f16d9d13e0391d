"""A worker's signal handlers, which must not carry over into the processes that it forks."""
import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable, Generator
from typing import Any

SIGNALS = signal.SIGTERM, signal.SIGINT, signal.SIGHUP

_handlers: dict[int, tuple[Any, Any]] = {}  # by signal: the worker's handler, and the one that it has replaced
_forking = threading.local()


def _may_be_main_thread() -> bool:
    """eventlet has several objects for the main thread, so this accepts any thread that is not a green one."""
    if threading.current_thread() is threading.main_thread():
        return True
    greenlet = sys.modules.get("greenlet")
    return greenlet is not None and greenlet.getcurrent().parent is None


@contextlib.contextmanager
def call_on_signals(stop: Callable[[], None]) -> Generator[None]:
    """Calls `stop` on each signal that the program neither handles nor ignores. Only the main thread can do that."""
    def handle(*_: object) -> None:
        stop()

    defaults = signal.SIG_DFL, signal.default_int_handler
    numbers = []
    with contextlib.suppress(ValueError):  # Python refuses a handler from another thread.
        for number in SIGNALS:
            if _may_be_main_thread() and signal.getsignal(number) in defaults:
                _handlers[number] = handle, signal.signal(number, handle)
                numbers.append(number)
    try:
        yield
    finally:
        for number in numbers:
            _restore(number)


def _restore(number: int) -> None:
    if number in _handlers:
        own, replaced = _handlers.pop(number)
        if signal.getsignal(number) is own:
            signal.signal(number, replaced)


def _block() -> None:
    """A child would otherwise lose a signal that arrives before its handlers are restored."""
    numbers = set(_handlers)
    _forking.blocked = numbers - signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _forking.blocked)


def _restore_in_child() -> None:
    for number in SIGNALS:
        _restore(number)
    _unblock()


os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_restore_in_child)
