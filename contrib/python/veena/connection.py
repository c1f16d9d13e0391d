"""One HTTP connection to a server, directly or through the proxy that the environment names."""
import base64
import contextlib
import errno
import http.client
import ipaddress
import os
import socket
import ssl
import time
import urllib.parse
from collections.abc import Mapping
from typing import Any

from .names import Names, is_loopback_host

CONNECT_TIMEOUT_S = 3.0
FALLBACK_S = 0.5  # how long one address of a name may hang before the next is tried
IDLE_MAX_S = 30.0  # less than the server's limit


class Unsent(Exception):
    """The request could not be sent to any server, so it says nothing about this one."""


def make_context(pem: str | None) -> ssl.SSLContext:
    """Trusts these certificates, or the system's. An intermediate CA is a trust anchor even without its root."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if pem is None:
        context.load_default_certs()
    else:
        context.load_verify_locations(cadata=pem)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def host_of(url: str) -> str:
    return urllib.parse.urlsplit(url).hostname or ""


def port_of(url: str) -> int:
    parts = urllib.parse.urlsplit(url)
    return parts.port or (443 if parts.scheme == "https" else 80)


def _getenv_in_any_case(name: str) -> str:
    return os.getenv(name) or os.getenv(name.upper(), "")


def _is_exempt(url: str, item: str) -> bool:
    """Whether this item of no_proxy is the server's name, a domain above it, its address, or a network with that."""
    host = host_of(url).rstrip(".")
    if item in ("*", urllib.parse.urlsplit(url).netloc.lower()):
        return True
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return f".{host}".endswith("." + item.strip("."))
    try:
        return address in ipaddress.ip_network(item, strict=False)
    except ValueError:
        return False


def find_proxy(url: str) -> str | None:
    """Reads the variables as the veena command does. urllib knows neither all_proxy nor networks."""
    proxy = _getenv_in_any_case("https_proxy") if url.startswith("https:") else os.getenv("http_proxy")
    proxy = proxy or _getenv_in_any_case("all_proxy")
    if not proxy or proxy.startswith("socks") or is_loopback_host(host_of(url)):
        return None
    if any(_is_exempt(url, item) for item in _getenv_in_any_case("no_proxy").lower().replace(",", " ").split()):
        return None
    return proxy if "://" in proxy else "http://" + proxy


def _proxy_headers(proxy: str) -> dict[str, str]:
    parts = urllib.parse.urlsplit(proxy)
    if not parts.username:
        return {}
    login = urllib.parse.unquote(f"{parts.username}:{parts.password or ''}")
    return {"Proxy-Authorization": "Basic " + base64.b64encode(login.encode()).decode()}


class Connection:
    """It connects at the first request: to `only_ip`, or else to the first address of the host that accepts."""

    def __init__(self, url: str, names: Names, context: ssl.SSLContext | None, proxy: str | None,
                 only_ip: str = "") -> None:
        self.url = url
        self.name = url.partition("://")[2]  # for errors
        if proxy:
            self.name += f" through the proxy {host_of(proxy)}:{port_of(proxy)}"
        self.ip = ""  # that it has connected to
        self._socket: socket.socket | None = None
        self._used = time.monotonic()
        is_tls = url.startswith("https:")
        self._names, self._only_ip = names, "" if proxy else only_ip
        self._prefix = urllib.parse.urlsplit(url).path
        self._headers: dict[str, str] = {}
        host, port = host_of(proxy or url), port_of(proxy or url)
        self._http: http.client.HTTPConnection
        if is_tls or proxy and proxy.startswith("https:"):
            self._http = http.client.HTTPSConnection(host, port, context=context)
        else:
            self._http = http.client.HTTPConnection(host, port)
        if proxy and is_tls:
            self._http.set_tunnel(host_of(url), port_of(url), _proxy_headers(proxy))
        elif proxy:
            self._prefix, self._headers = url, _proxy_headers(proxy)

    def __del__(self) -> None:
        if hasattr(self, "_http"):
            self.close()

    def _dial(self, address: tuple[str, int], timeout: float, *_: Any) -> socket.socket:
        *others, last = [self._only_ip] if self._only_ip else self._names.resolve(address[0], timeout)
        for self.ip in others:
            with contextlib.suppress(OSError):
                connected = socket.create_connection((self.ip, address[1]), min(timeout, FALLBACK_S))
                connected.settimeout(timeout)
                return connected
        self.ip = last
        return socket.create_connection((last, address[1]), timeout)

    def _connect(self, timeout: float | None) -> socket.socket:
        self._http.timeout = CONNECT_TIMEOUT_S if timeout is None else min(timeout, CONNECT_TIMEOUT_S)
        setattr(self._http, "_create_connection", self._dial)
        try:
            self._http.connect()
        except OSError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                raise Unsent(error) from error
            raise
        finally:
            delattr(self._http, "_create_connection")  # The cycle would delay the closing of an unused connection.
        connected: socket.socket = self._http.sock
        return connected

    def send(self, method: str, path: str, body: bytes | None, headers: Mapping[str, str],
             timeout: float | None) -> http.client.HTTPResponse:
        """Sends a request once. `timeout` limits each wait for the server."""
        if timeout is not None and timeout < 0:
            raise Unsent("the timeout is negative")
        self._socket = self._http.sock or self._connect(timeout)
        self._socket.settimeout(timeout)
        try:
            self._http.request(method, self._prefix + path, body, {**headers, **self._headers})
        except (http.client.InvalidURL, ValueError) as error:  # It validates the whole head before it sends a byte.
            if isinstance(error, OSError):  # An error of TLS can be both.
                raise
            raise Unsent(error) from error
        self._used = time.monotonic()
        return self._http.getresponse()

    def is_reusable(self) -> bool:
        """An idle connection becomes readable when the server has closed it.

        A read tests that, because eventlet removes select.poll, and select.select fails from descriptor 1,024 on.
        """
        if not self._http.sock or time.monotonic() - self._used > IDLE_MAX_S:
            return False
        try:
            self._http.sock.settimeout(0)  # `send` sets it again.
            self._http.sock.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            return True
        except OSError:
            pass
        return False

    def interrupt(self) -> None:
        """Ends another thread's wait for the server."""
        with contextlib.suppress(OSError):
            if isinstance(self._socket, ssl.SSLSocket):  # Its own method would race with a read.
                super(ssl.SSLSocket, self._socket).shutdown(socket.SHUT_RDWR)
            elif self._socket:
                self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._http.close()
