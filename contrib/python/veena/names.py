"""The IP addresses of host names, in the order to try. The last good ones are kept for a DNS outage."""
import ipaddress
import math
import socket
import threading
import time
from dataclasses import dataclass, field

REFRESH_S = 10.0
LOOKUP_WAIT_S = 0.25  # After this, a connection uses the last known addresses and the lookup goes on.


def _parse_ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None


def is_loopback_host(host: str) -> bool:
    """Whether a host means this machine, without a lookup."""
    ip = _parse_ip(host)
    if ip is None:
        return f".{host.lower()}".endswith(".localhost")
    return ip.is_loopback or ip.is_unspecified


@dataclass
class _Name:
    ips: list[str] = field(default_factory=list)  # of the last lookup that succeeded
    problem: str = "the lookup has timed out"
    started: float = -math.inf
    lookup: threading.Thread | None = None  # A forked process sees it as ended.


class Names:
    """Threads may share one. It takes no lock, so a race costs at most a second lookup or another order."""

    def __init__(self) -> None:
        self._names: dict[str, _Name] = {}

    def refresh(self, host: str, max_age: float = REFRESH_S) -> None:
        """Resolves a host name in the background, unless that was done recently."""
        if _parse_ip(host):
            return
        name = self._names.setdefault(host, _Name())
        if time.monotonic() - name.started >= max_age and not (name.lookup and name.lookup.is_alive()):
            lookup = threading.Thread(target=_look_up, args=(host, name), name="veena-lookup", daemon=True)
            try:
                lookup.start()
                name.lookup = lookup
            except RuntimeError:  # Python starts no thread in an exit handler.
                _look_up(host, name)
            name.started = time.monotonic()

    def known(self, host: str) -> list[str]:
        return list(self._names[host].ips) if host in self._names else []

    def resolve(self, host: str, timeout: float) -> list[str]:
        """Looks a host up again. Raises OSError only if it has never had an address."""
        if _parse_ip(host):
            return [host]
        self.refresh(host, 0)
        name = self._names[host]
        if name.lookup:
            name.lookup.join(min(timeout, LOOKUP_WAIT_S) if name.ips else timeout)
        if not name.ips:
            raise OSError(f"cannot resolve {host}: {name.problem}")
        return list(name.ips)

    def demote(self, host: str, ip: str) -> None:
        """Makes an address the last one to try."""
        if host in self._names:
            self._names[host].ips = sorted(self.known(host), key=lambda other: other == ip)

    def promote(self, host: str, ip: str) -> None:
        """Makes an address the first one to try."""
        if host in self._names:
            self._names[host].ips = sorted(self.known(host), key=lambda other: other != ip)


def _look_up(host: str, name: _Name) -> None:
    try:
        found = [str(entry[4][0]) for entry in socket.getaddrinfo(host, None, 0, socket.SOCK_STREAM)]
    except (OSError, UnicodeError) as error:
        name.problem = str(error)
        return
    # The known addresses keep their order, which records their failures. New ones have had none, and go first.
    known = name.ips
    name.ips = sorted(dict.fromkeys(found), key=lambda ip: known.index(ip) if ip in known else -1)
