"""A member's search for a ready server after a failure.

A lease leaves time for only one timeout. So a member does not try the addresses one after the other, but probes them
together.
"""
import http.client
import math
import queue
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from .connection import Connection

SEARCH_S = 1.0
LEARNED_DELAY_S, FAILED_DELAY_S = 0.1, 0.2  # These give the other configured addresses a head start.
REPEAT_S = 0.25  # Behind a load balancer, another connection may reach another server.


@dataclass
class Candidate:
    url: str
    ip: str
    at: int | None  # the position of a configured URL
    due_s: float  # when the next probe starts, counted from the start of the search
    is_done: bool = False


@dataclass
class Probe:
    candidate: Candidate
    connection: Connection
    has_responded: bool = False
    is_ours: bool = False  # The response is from this member's cluster.
    is_ready: bool = False


def _run(probe: Probe, cluster: str, results: queue.Queue[Probe]) -> None:
    """Sends no credentials, since the address may belong to another cluster by now."""
    try:
        with probe.connection.send("GET", "/readyz", None, {}, SEARCH_S) as response:
            response.read()
        probe.has_responded = True
        probe.is_ours = "X-Veena-Node" in response.headers and response.headers.get("X-Veena-Cluster", "") == cluster
        probe.is_ready = probe.is_ours and response.status == 200
    except (OSError, http.client.HTTPException, ValueError):
        probe.connection.close()
    results.put(probe)


def race(candidates: list[Candidate], cluster: str, connect: Callable[[str, str], Connection]) -> Probe | None:
    """Returns the first server that is ready, or else the first that has responded."""
    results: queue.Queue[Probe] = queue.Queue()  # A SimpleQueue would block every green thread of eventlet.
    best: Probe | None = None
    origin = time.monotonic() - min(candidate.due_s for candidate in candidates)
    deadline = time.monotonic() + SEARCH_S
    while time.monotonic() < deadline and not all(candidate.is_done for candidate in candidates):
        for candidate in candidates:
            if origin + candidate.due_s <= time.monotonic():
                candidate.due_s += math.inf if candidate.at is None else REPEAT_S
                probe = Probe(candidate, connect(candidate.url, candidate.ip))
                threading.Thread(target=_run, args=(probe, cluster, results), name="veena-probe", daemon=True).start()
        wake = min(deadline, origin + min(candidate.due_s for candidate in candidates))
        try:
            probe = results.get(timeout=max(0.0, wake - time.monotonic()))
        except queue.Empty:
            continue
        if probe.is_ready:
            return probe
        if probe.has_responded or probe.candidate.at is None:
            probe.candidate.is_done, probe.candidate.due_s = True, math.inf
        if probe.is_ours and not best:
            best = probe
    return best
