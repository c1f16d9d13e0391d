"""Find the shard of a key, with its owner and address."""
from __future__ import annotations

import threading
import time
import urllib.parse
import zlib
from dataclasses import dataclass

from .client import Client, Error

REFRESH_WAIT_S = 0.25  # After this, a lookup uses the last routes while the request goes on.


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
    """A topic's routes, which a lookup reads again once they are `max_age` seconds old. Threads may share one.

    The constructor raises Error if it cannot read them. Later, the last routes apply while no server is reachable.
    """

    def __init__(self, topic: str, client: Client | None = None, *, max_age: float = 1.0) -> None:
        self._client = client or Client.from_env()
        self._path = f"/v1/topics/{urllib.parse.quote(topic, safe='')}/routes"
        self._max_age = max_age
        self._refreshing = threading.Lock()
        self._table: list[Route] | Error = self._fetch()
        self._read_at = time.monotonic()

    def lookup(self, key: str | bytes) -> Route:
        """Returns the route of the key's shard. Raises Error if veena refuses, as it does for a deleted topic."""
        if time.monotonic() - self._read_at >= self._max_age and self._refreshing.acquire(blocking=False):
            thread = threading.Thread(target=self._refresh, daemon=True)
            thread.start()
            thread.join(REFRESH_WAIT_S)
        table = self._table
        if isinstance(table, Error):
            raise table.with_traceback(None)
        return table[shard_of(key, len(table))]

    def _refresh(self) -> None:
        try:
            self._table = self._fetch()
        except Error as error:
            if error.is_refusal:
                self._table = error
        finally:
            self._read_at = time.monotonic()
            self._refreshing.release()

    def _fetch(self) -> list[Route]:
        query = ""
        failures = 0
        while True:
            try:
                routes = self._client.request("GET", self._path + query)["routes"]
                return [Route(r["partition"], r["leader"], r["addr"], r["alive"], r.get("token", 0)) for r in routes]
            except Error as error:
                failures += 1
                if error.code == "topic_not_found" and not query:
                    query = "?consistency=strong"  # This server may not have applied the topic's creation yet.
                elif error.is_refusal or failures >= len(self._client.urls):
                    raise
