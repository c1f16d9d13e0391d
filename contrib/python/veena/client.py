"""Requests to a veena cluster: credentials, TLS, and failover between its servers."""
import base64
import contextlib
import http.client
import json
import os
import re
import ssl
from collections.abc import Callable, Generator, Mapping, Sequence
from typing import Any, Never, Self

from . import hedge
from .connection import Unsent, port_of
from .servers import Servers, Target

DEFAULT_URL = "http://127.0.0.1:7942"
TIMEOUT_S = 3.0
UNUSABLE = ("no_leader", "not_ready", "stale", "stopped", "other_cluster")  # The server cannot serve this client.


class Error(Exception):
    """A failed request. `status` is None without a response from veena; docs/reference/errors.md lists the codes.

    With the code "bad_response", the request has succeeded, but its response is not JSON.
    """

    def __init__(self, message: str, code: str = "unreachable", status: int | None = None) -> None:
        super().__init__(f"{message} ({code})")
        self.message = message
        self.code = code
        self.status = status

    @property
    def is_refusal(self) -> bool:
        """Whether an operator has to act before the request can succeed."""
        return self.status is not None and self.status < 500 and self.status not in (412, 429)


def _read_first_line(path: str) -> str:
    with open(path, encoding="utf-8-sig") as file:
        for line in file:
            if line.strip():
                return line.rstrip("\n")
    raise ValueError(f"{path} is empty")


def _bearer(token: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9._~+/=-]+", token.strip()):
        raise ValueError("the token is malformed; create one with `veena tokens create`")
    return "Bearer " + token.strip()


def _parse_url(text: str, cacert: str) -> str:
    url = text.strip().rstrip("/")
    if "://" not in text:
        url = ("https://" if cacert else "http://") + url
    if "@" in url:
        raise ValueError("a server URL must not contain a login; use VEENA_USER and VEENA_PASSWORD")
    if not re.match(r"https?://[^/\s]", url):
        raise ValueError(f"{text!r} is not a server URL such as https://n1:7942")
    port_of(url)  # It raises for an invalid port.
    return url


def _parse_urls(urls: str | Sequence[str], cacert: str) -> list[str]:
    if isinstance(urls, str):
        urls = urls.replace(",", " ").split()
    if not urls:
        raise ValueError("no server URL is configured")
    return [_parse_url(url, cacert) for url in urls]


def _read_json(response: http.client.HTTPResponse) -> Any:
    """Raises ValueError if the body was cut off, and Error if no other server would send a better one."""
    body = response.read()
    is_unframed = response.status == 200 and "Content-Length" not in response.headers
    try:
        return json.loads(body if body or is_unframed else "{}")
    except ValueError as error:
        if response.status >= 300 or body[:1] in (b"{", b"[", b""):
            raise
        raise Error("the response is not JSON", "bad_response", response.status) from error


class _Rejected(Exception):
    """Carries the Error with which the server or the handler has ended a watch, although its connection works."""


class Client:
    """The servers of a cluster, and the credentials for it. Threads may share one.

    `token_file` takes precedence over `token`, and that over `user`. `cacert` names a file with the only CAs to trust.
    With it, an address without a scheme means HTTPS.
    Both files are read for every request, so the token and the CA can be rotated.
    Without `learn_servers`, a worker keeps to `urls`, and does not use the other servers that veena lists.
    """

    def __init__(self, urls: str | Sequence[str], *, token_file: str = "", token: str = "", user: str = "",
                 password: str = "", cacert: str = "", learn_servers: bool = True) -> None:
        parsed = _parse_urls(urls, cacert)
        self._servers = Servers(parsed, learn_servers)
        self._token_file, self._cacert = token_file, cacert
        # A subclass may store the list itself. Its `urls` may also be read-only, or need attributes that it sets later.
        with contextlib.suppress(AttributeError):
            self.urls = parsed
        self._authorization = ""
        self._trusted: str | None = None  # the contents of `cacert` that are in use
        if token_file:
            self._load_token()
        elif token:
            self._authorization = _bearer(token)
        elif user:
            self._authorization = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        if cacert:
            self._load_trust()

    @classmethod
    def from_env(cls) -> Self:
        """Reads the same VEENA_* variables as the veena command, including those that client.env sets."""
        token_file, token = os.getenv("VEENA_TOKEN_FILE", ""), os.getenv("VEENA_TOKEN", "")
        password_file, password = os.getenv("VEENA_PASSWORD_FILE", ""), os.getenv("VEENA_PASSWORD", "")
        if password_file and not (token_file or token):
            password = _read_first_line(password_file)
        learning = os.getenv("VEENA_LEARN_SERVERS") or "on"
        if learning not in ("on", "off"):
            raise ValueError("VEENA_LEARN_SERVERS must be on or off")
        return cls(os.getenv("VEENA_URL", DEFAULT_URL), token_file=token_file, token=token,
                   user=os.getenv("VEENA_USER", ""), password=password, cacert=os.getenv("VEENA_CACERT", ""),
                   learn_servers=learning == "on")

    @property
    def urls(self) -> list[str]:
        """The configured servers. After an assignment, the next request goes to the first.

        Copies of a client share their servers, and what they learn about them, until one is assigned others.
        """
        return self._servers.urls

    @urls.setter
    def urls(self, urls: Sequence[str]) -> None:
        parsed = _parse_urls(urls, self._cacert)
        if isinstance(urls, list) and urls == parsed:
            parsed = urls  # The caller may change it later.
        self._servers = self._servers.with_urls(parsed)

    def count_addresses(self) -> int:
        """Returns how many requests it takes to try every configured address."""
        return self._servers.count(self.urls)

    def request(self, method: str, path: str, body: object = None, *, headers: Mapping[str, str] | None = None,
                timeout: float | None = TIMEOUT_S, keeps_lease: bool = False) -> Any:
        """Sends a request once, and returns its JSON response or raises Error.

        After a server has failed, the next request goes to another. `keeps_lease` marks a member's registration or
        heartbeat, or its probe before one. These have their own connection, and the client learns the servers from the
        response to a POST. Behind a load balancer, one with the header X-Veena-Session is repeated while it waits.
        """
        data = None if body is None else json.dumps(body).encode()
        learns = {"X-Veena-Learns": "true"} if keeps_lease and self._servers.learns else {}

        def send() -> Any:
            with self._use_server(keeps_lease, is_stream=False) as target:
                with self._send(target, method, path, data, {**learns, **(headers or {})}, timeout) as response:
                    result = _read_json(response)
            if keeps_lease and method == "POST" and isinstance(result, dict):
                self._servers.learn(response.headers.get("X-Veena-Cluster", ""), result.get("servers"))
            return result

        if keeps_lease and "X-Veena-Session" in (headers or {}) and self._servers.may_be_balanced():
            return hedge.call(send, timeout or TIMEOUT_S)
        return send()

    def watch(self, path: str, handle: Callable[[Any], None], *, timeout: float | None) -> Never:
        """Opens a stream once, and calls `handle` for each event, with the cluster's id added as "cluster".

        Raises Error when the stream ends or is silent for `timeout` seconds. The next request goes to another server.
        The stream also ends when another request of this client has found a failure.
        """
        with self._use_server(False, is_stream=True) as target:
            with self._send(target, "GET", path, None, {}, timeout) as response:
                while target.servers.is_current(target) and (line := response.readline()):
                    event = json.loads(line)
                    if event["op"] == "error":
                        raise _Rejected(Error(event["error"], event["code"], 503))
                    try:
                        handle({**event, "cluster": response.headers["X-Veena-Cluster"]})
                    except Error as error:
                        raise _Rejected(error) from None
            raise Error("the stream has ended")

    @contextlib.contextmanager
    def _use_server(self, keeps_lease: bool, is_stream: bool) -> Generator[Target]:
        """Yields where a request goes, and decides from its outcome where the next one does."""
        self._reload_files()
        target = self._servers.pick(self.urls, keeps_lease, is_stream)
        try:
            yield target
        except Unsent as error:
            target.connection.close()
            raise Error(f"{target.connection.name}: {error}") from error.__cause__
        except (OSError, http.client.HTTPException, ValueError) as error:
            self._move_on(target, Error(""), is_reusable=False)
            raise Error(f"{target.connection.name}: {error}") from error
        except Error as error:
            self._move_on(target, error, is_reusable=error.status is not None)
            raise
        except _Rejected as rejected:
            self._move_on(target, Error("", rejected.args[0].code, 503), is_reusable=False)
            raise rejected.args[0] from rejected.args[0].__cause__
        except BaseException:
            target.connection.close()
            raise
        target.servers.keep(target)

    def _move_on(self, target: Target, error: Error, is_reusable: bool) -> None:
        if error.status is None or error.code in UNUSABLE:
            target.servers.leave(target)
        elif error.status >= 500 or error.status == 401:
            target.servers.advance(target)
        if is_reusable:
            target.servers.keep(target)
        else:
            target.connection.close()

    def _send(self, target: Target, method: str, path: str, data: bytes | None, headers: Mapping[str, str],
              timeout: float | None) -> http.client.HTTPResponse:
        """Returns a successful response."""
        secrets = {"Authorization": self._authorization} if self._authorization else {}
        merged = {"Content-Type": "application/json", **secrets, **{name.title(): headers[name] for name in headers}}
        response = target.connection.send(method, path, data, merged, timeout)
        is_veena = "X-Veena-Node" in response.headers
        if is_veena and response.status < 300:
            return response
        with response:
            # A proxy's 404 must not make a worker believe that veena has forgotten it.
            body = _read_json(response) if is_veena else None
            if not isinstance(body, dict):
                raise ValueError(f"HTTP status {response.status} is not a response of veena")
            raise Error(body.get("error", f"HTTP status {response.status}"), body.get("code", ""), response.status)

    def _reload_files(self) -> None:
        """Keeps a file's last contents while it is missing or incomplete, as it may be during a replacement."""
        for path, load in (self._token_file, self._load_token), (self._cacert, self._load_trust):
            if os.path.isfile(path):  # A pipe can be read only once.
                with contextlib.suppress(OSError, ValueError):
                    load()

    def _load_token(self) -> None:
        self._authorization = _bearer(_read_first_line(self._token_file))

    def _load_trust(self) -> None:
        with open(self._cacert, encoding="ascii", errors="ignore") as file:
            pem = file.read()
        if pem == self._trusted:
            return
        try:
            self._servers.trust(pem)
        except (ssl.SSLError, ValueError) as error:
            raise ValueError(f"{self._cacert} does not hold valid PEM certificates") from error
        self._trusted = pem
