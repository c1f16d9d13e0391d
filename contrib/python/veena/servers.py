"""Which server a client uses, and when it leaves one. See "Connecting to the servers" in docs/reference/protocol.md."""
import math
import os
import re
import ssl
import threading
import time
import weakref
from collections.abc import Sequence
from dataclasses import dataclass, field

from . import search
from .connection import Connection, find_proxy, host_of, make_context, port_of
from .names import Names, is_loopback_host

SERVERS_MAX = 64
IDLE_MAX = 8
HOST_PORT = re.compile(r"([a-z0-9._-]+|\[[0-9a-f:.]+\]):[0-9]{1,5}")


@dataclass
class Links:
    """The connections of a client between two failures."""

    idle: dict[tuple[str, bool], list[Connection]] = field(default_factory=dict)  # by URL and `keeps_lease`
    streams: weakref.WeakSet[Connection] = field(default_factory=weakref.WeakSet)


@dataclass
class Target:
    """Where one request goes."""

    servers: Servers  # The client may be assigned others while the request is in flight.
    connection: Connection
    at: int  # the position in the configured URLs
    keeps_lease: bool
    links: Links
    context: ssl.SSLContext | None


def _join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class Servers:
    """Threads may share one, and it survives a fork."""

    def __init__(self, urls: list[str], may_learn: bool, pem: str | None = None) -> None:
        self.learns = False  # The last list was usable in full.
        self.urls = urls  # The program may change or empty this list at any time, and a subclass may compute another.
        self._in_use = list(urls)  # as the last request saw them
        self.may_learn = may_learn
        self._names = Names()
        self._pem, self._context = pem, None if pem is None else make_context(pem)
        self._at, self._learned_url = 0, ""  # The configured URL is in use unless the other is set.
        self._cluster: str | None = None  # of the last response to a registration or heartbeat
        self._learned: list[str] = []
        self._was_listed = False  # A configured address has been in a list.
        self._is_proxied = False  # There has been a list, but none with a configured address.
        self._pause_until = -math.inf  # A search that found nothing is not repeated at once.
        self.reset_after_fork()
        _instances.add(self)

    def __reduce__(self) -> tuple[object, ...]:
        """A copy for another process has no connections."""
        return Servers, (self.urls or self._in_use, self.may_learn, self._pem)

    def reset_after_fork(self) -> None:
        self._changed = threading.Condition()
        self._links = Links()
        self._earlier_streams: weakref.WeakSet[Connection] = weakref.WeakSet()  # opened before `with_urls`
        self._is_searching = False

    def trust(self, pem: str) -> None:
        context = make_context(pem)
        with self._changed:
            self._pem, self._context = pem, context
            self._links.idle.clear()

    def with_urls(self, urls: list[str]) -> Servers:
        """Returns servers that start at the first of these URLs. Copies of the client keep the present ones."""
        other = Servers(urls, self.may_learn)
        with self._changed:
            other._pem, other._context, other._names = self._pem, self._context, self._names
            other._cluster, other._learned, other.learns = self._cluster, self._learned, self.learns
            other._is_proxied = self._is_proxied
            other._earlier_streams = self._earlier_streams | self._links.streams
        return other

    def may_be_balanced(self) -> bool:
        """Returns whether the address in use may be a load balancer's."""
        return self._is_proxied and not self._learned_url

    def count(self, urls: Sequence[str]) -> int:
        """Returns how many requests it takes to try every configured address."""
        urls = urls or self._in_use
        return len(urls) * max([1, *(len(self._names.known(host_of(url))) for url in urls)])

    def _connect(self, url: str, only_ip: str = "") -> Connection:
        if not self._context and url.startswith("https:"):
            self._context = make_context(None)
        # no_proxy can name only the addresses that the user knows, so learned ones follow those.
        proxy = find_proxy(url) if any(map(find_proxy, self._in_use)) else None
        return Connection(url, self._names, self._context, proxy, only_ip)

    def _current_url(self) -> str:
        return self._learned_url or self._in_use[self._at % len(self._in_use)]

    def pick(self, urls: Sequence[str], keeps_lease: bool, is_stream: bool) -> Target:
        """Returns where the next request goes, once a search has ended. `urls` is what the client's attribute gives."""
        in_use = list(urls or self._in_use)
        for url in *in_use, *self._learned:
            self._names.refresh(host_of(url))
        with self._changed:
            self._changed.wait_for(lambda: not self._is_searching)
            self._in_use = in_use
            url = self._current_url()
            idle = self._links.idle.get((url, keeps_lease), [])
            while idle and not idle[-1].is_reusable():
                idle.pop().close()
            connection = idle.pop() if idle else self._connect(url)
            if is_stream:
                self._links.streams.add(connection)
            return Target(self, connection, self._at, keeps_lease, self._links, self._context)

    def is_current(self, target: Target) -> bool:
        return target.links is self._links

    def keep(self, target: Target) -> None:
        """Takes a connection back after a complete response."""
        with self._changed:
            target.links.streams.discard(target.connection)
            idle = self._links.idle.setdefault((target.connection.url, target.keeps_lease), [])
            if self.is_current(target) and target.context is self._context and len(idle) < IDLE_MAX:
                idle.append(target.connection)
            else:
                target.connection.close()

    def advance(self, target: Target) -> None:
        """Moves to the next URL after a refusal that another server might not give. The connections stay open."""
        with self._changed:
            if not self.is_current(target) or (target.at, target.connection.url) != (self._at, self._current_url()):
                return
            if self._learned_url:  # The configured servers may be gone.
                self._start_search(self._learned_url)
            self._at, self._learned_url = (self._at + 1) % len(self._in_use), ""

    def leave(self, target: Target) -> None:
        """Gives up an address that has failed. Requests that were in flight together count as one failure."""
        with self._changed:
            if not self.is_current(target):
                return
            self._links = Links()
            target.links.idle.clear()
            for stream in target.links.streams:
                stream.interrupt()
            for stream in self._earlier_streams:
                if stream.url == target.connection.url:
                    stream.interrupt()
            self._names.demote(host_of(target.connection.url), target.connection.ip)
            self._at, self._learned_url = (target.at + 1) % len(self._in_use), ""
            self._start_search(target.connection.url)

    def _start_search(self, failed_url: str) -> None:
        """The caller holds the lock."""
        if self._cluster is not None and not self._is_searching and time.monotonic() >= self._pause_until:
            threading.Thread(target=self._search, args=(failed_url, self._cluster), name="veena-search",
                             daemon=True).start()
            self._is_searching = True

    def _is_loopback(self, url: str) -> bool:
        host = host_of(url)
        return any(map(is_loopback_host, [host, *self._names.known(host)[:1]]))

    def _may_use(self, learned_url: str) -> bool:
        return not self._is_loopback(learned_url) or any(map(self._is_loopback, self._in_use))

    def learn(self, cluster: str, listed: object) -> None:
        """Takes the field `servers` of the response to a registration or heartbeat."""
        self._cluster = cluster
        if not isinstance(listed, list):
            return
        scheme = "https://" if any(url.startswith("https:") for url in self._in_use) else "http://"
        configured = {_join(host, port_of(url)) for url in self._in_use
                      for host in (host_of(url), *self._names.known(host_of(url)))}
        urls, is_whole = [], True
        for item in listed[:SERVERS_MAX]:
            address = str(item).lower()
            if address in configured:
                self._was_listed = True
            elif self.may_learn and _is_address(address) and self._may_use(scheme + address):
                urls.append(scheme + address)
            else:
                is_whole = False
        # Without certificates, nothing else shows that these addresses mean the same on this member's network.
        is_trusted = self.may_learn and (scheme == "https://" or self._was_listed)
        self._is_proxied = not self._was_listed
        self._learned, self.learns = urls if is_trusted else [], is_trusted and is_whole
        for url in self._learned:
            self._names.refresh(host_of(url))

    def _list_candidates(self, failed_url: str) -> list[search.Candidate]:
        urls: list[tuple[int | None, str]] = list(enumerate(self._in_use))
        urls += [(None, url) for url in self._learned if self._may_use(url)]  # It may have been resolved only since.
        candidates = []
        for at, url in urls:
            ips = self._names.known(host_of(url))
            for ip in ips if len(ips) > 1 else [""]:
                candidates.append(search.Candidate(url, ip, at, search.LEARNED_DELAY_S if at is None else 0))
            if url == failed_url:  # The address that has just failed is the last of its name.
                candidates[-1].due_s = search.FAILED_DELAY_S
        return candidates

    def _search(self, failed_url: str, cluster: str) -> None:
        best, context = None, self._context
        try:
            best = search.race(self._list_candidates(failed_url), cluster, self._connect)
        finally:
            with self._changed:
                if best and context is self._context:
                    self._adopt(best)
                if not (best and best.is_ready):
                    self._pause_until = time.monotonic() + search.SEARCH_S
                self._is_searching = False
                self._changed.notify_all()

    def _adopt(self, probe: search.Probe) -> None:
        found = probe.candidate
        if found.at is None:
            self._learned_url = found.url
        else:
            self._at = found.at
        self._names.promote(host_of(found.url), found.ip)
        self._links.idle[found.url, True] = [probe.connection]


def _is_address(text: str) -> bool:
    try:
        return bool(HOST_PORT.fullmatch(text) and port_of("http://" + text))
    except ValueError:
        return False


def _reset_after_fork() -> None:
    for servers in _instances:
        servers.reset_after_fork()


_instances: weakref.WeakSet[Servers] = weakref.WeakSet()
os.register_at_fork(after_in_child=_reset_after_fork)
