"""Hedged heartbeats.

A load balancer may choose a server for each request, and keeps choosing a frozen one until its checks have failed.
"""
import contextlib
import threading
from collections.abc import Callable
from concurrent import futures
from typing import Any

SENDS = 6  # within one timeout


def call(send: Callable[[], Any], timeout: float) -> Any:
    """Repeats `send` while it waits, and returns the first success, or else raises the error of the original.

    The others run to their end, so that a slow server costs no connections, and a frozen one is still left.
    """
    outcome: futures.Future[Any] = futures.Future()

    def run(is_original: bool) -> None:
        with contextlib.suppress(futures.InvalidStateError):  # Another call has ended first.
            try:
                result = send()
            except Exception as error:
                if is_original:
                    outcome.set_exception(error)
            else:
                outcome.set_result(result)

    for count in range(SENDS):
        threading.Thread(target=run, args=(count == 0,), name="veena-heartbeat", daemon=True).start()
        if futures.wait([outcome], timeout / SENDS).done:
            break
    return outcome.result()
