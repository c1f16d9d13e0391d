"""Find the shard of a key, with its owner and address."""
import threading
import urllib.parse
import weakref
import zlib
from dataclasses import dataclass
from typing import Any

from .client import Client, Error

SILENCE_S = 5.0  # A stream of changed routes has a line every 2 to 3 seconds.
RETRY_S, REFUSED_RETRY_S = 0.2, 1.0


def shard_of(key: str | bytes, count: int) -> int:
    """Returns the CRC-32 of the key, in UTF-8 if it is text, modulo the topic's number of shards."""
    if count <= 0:
        raise ValueError("the shard count must be positive")
    return zlib.crc32(key.encode() if isinstance(key, str) else key) % count


@dataclass(frozen=True)
class Route:
    """Where a shard's requests go. `owner` and `addr` are empty while it has no owner."""

    shard: int
    owner: str
    addr: str
    alive: bool  # The owner reports that the shard runs.
    token: int


class Routes:
    """A topic's routes, which a background thread keeps current. Threads may share one, and it survives a fork.

    The constructor raises Error if it cannot read them. Later, the last routes apply while no server is reachable.
    The thread ends once the object has been garbage collected.
    """

    def __init__(self, topic: str, client: Client | None = None) -> None:
        self._follower = _Follower(topic, client or Client.from_env())
        self._starting = threading.Lock()
        self._thread = self._follower.start()
        weakref.finalize(self, self._follower.stopped.set)

    def lookup(self, key: str | bytes) -> Route:
        """Returns the route of the key's shard. Raises Error if veena refuses, as it does for a deleted topic."""
        if not self._thread.is_alive():  # A forked process does not inherit the thread.
            with self._starting:
                if not self._thread.is_alive():
                    self._follower.refresh()  # The inherited table is as old as the fork.
                    self._thread = self._follower.start()
        table = self._follower.table
        if isinstance(table, Error):
            # Raise a copy, because a traceback on the stored error would keep this object alive.
            raise Error(table.message, table.code, table.status)
        return table[shard_of(key, len(table))]


def _parse_routes(record: Any) -> list[Route]:
    return [Route(r["partition"], r["leader"], r["addr"], r["alive"], r.get("token", 0)) for r in record["routes"]]


class _Stopped(Exception):
    """Ends a stream without counting as a failure of its server."""


class _Follower:
    """Applies a topic's stream to `table`. It holds no reference to its Routes, which could then never be collected."""

    def __init__(self, topic: str, client: Client) -> None:
        self._client = client
        self._path = f"/v1/topics/{urllib.parse.quote(topic, safe='')}/routes"
        self._cluster, self._index = "", 0
        self.stopped = threading.Event()
        self.table: list[Route] | Error = self._fetch()  # Unlike a stream, this works without a quorum.

    def start(self) -> threading.Thread:
        thread = threading.Thread(target=self._run, name="veena-routes", daemon=True)
        thread.start()
        return thread

    def _run(self) -> None:
        while not self.stopped.is_set():
            try:
                self._client.watch(self._path + "/watch?changes=true", self._apply, timeout=SILENCE_S)
            except _Stopped:
                return
            except Error as error:
                if error.is_refusal:  # A refused stream alone cannot tell a deleted topic from a server that lags.
                    self.refresh()
                self.stopped.wait(REFUSED_RETRY_S if error.is_refusal else RETRY_S)

    def _apply(self, event: Any) -> None:
        if self.stopped.is_set():
            raise _Stopped
        if event["op"] not in ("put", "patch", "delete"):
            return
        if event["cluster"] == self._cluster and event["index"] < self._index:
            raise Error("the server is behind the previous one")
        self._cluster, self._index = event["cluster"], event["index"]
        if event["op"] == "put":
            self.table = _parse_routes(event["record"])
        elif event["op"] == "delete":
            self.table = Error("the topic was deleted", "topic_not_found", 404)
        else:
            for route in _parse_routes(event["record"]):
                if isinstance(self.table, Error) or not 0 <= route.shard < len(self.table):
                    raise Error("the changed routes do not fit the table")
                self.table[route.shard] = route

    def refresh(self) -> None:
        """Reads the whole table while no stream is open. Keeps the last one if no server is reachable."""
        try:
            self.table = self._fetch()
        except Error as error:
            if error.is_refusal:
                self.table = error

    def _fetch(self) -> list[Route]:
        query = ""
        failures = 0
        while True:
            try:
                return _parse_routes(self._client.request("GET", self._path + query))
            except Error as error:
                failures += 1
                if error.code == "topic_not_found" and not query:
                    query = "?consistency=strong"  # This server may not have applied the topic's creation yet.
                elif error.is_refusal or failures >= self._client.count_addresses():
                    raise
