"""Requests to a veena cluster: credentials, TLS, and failover between its servers."""
from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import re
import ssl
import urllib.error
import urllib.request
from typing import Any, Callable, Iterator, Mapping, NoReturn, Sequence

DEFAULT_URL = "http://127.0.0.1:7942"
TIMEOUT_S = 3.0


class Error(Exception):
    """A failed request. `status` is None without a response from veena; docs/reference/errors.md lists the codes."""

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


def _parse_url(text: str) -> str:
    url = text.strip().rstrip("/")
    if "://" not in text:
        url = "http://" + url
    if "@" in url:
        raise ValueError("a server URL must not contain a login; use VEENA_USER and VEENA_PASSWORD")
    if not re.match(r"https?://[^/\s]", url):
        raise ValueError(f"{text!r} is not a server URL such as https://n1:7942")
    return url


class Client:
    """The servers of a cluster, and the credentials for it. Threads may share one.

    `token_file` takes precedence over `token`, and that over `user`. `cacert` names a file with the only CAs to trust.
    Both files are read for every request, so the token and the CA can be rotated.
    """

    def __init__(self, urls: str | Sequence[str], *, token_file: str = "", token: str = "", user: str = "",
                 password: str = "", cacert: str = "") -> None:
        if isinstance(urls, str):
            urls = urls.replace(",", " ").split()
        if not urls:
            raise ValueError("no server URL is configured")
        self.urls = [_parse_url(url) for url in urls]
        self._server = 0
        self._token_file, self._cacert = token_file, cacert
        self._authorization = ""
        self._trusted: str | None = None  # the contents of `cacert` for which the opener was made
        self._opener = urllib.request.build_opener()
        if token_file:
            self._load_token()
        elif token:
            self._authorization = _bearer(token)
        elif user:
            self._authorization = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        if cacert:
            self._load_trust()

    @classmethod
    def from_env(cls) -> Client:
        """Reads the same VEENA_* variables as the veena command, including those that client.env sets."""
        token_file, token = os.getenv("VEENA_TOKEN_FILE", ""), os.getenv("VEENA_TOKEN", "")
        password_file, password = os.getenv("VEENA_PASSWORD_FILE", ""), os.getenv("VEENA_PASSWORD", "")
        if password_file and not (token_file or token):
            password = _read_first_line(password_file)
        return cls(os.getenv("VEENA_URL", DEFAULT_URL), token_file=token_file, token=token,
                   user=os.getenv("VEENA_USER", ""), password=password, cacert=os.getenv("VEENA_CACERT", ""))

    def request(self, method: str, path: str, body: object = None, *, headers: Mapping[str, str] | None = None,
                timeout: float = TIMEOUT_S) -> Any:
        """Sends a request once, and returns its JSON response or raises Error.

        After a server has failed, the next request goes to another.
        """
        with self._open(method, path, body, headers or {}, timeout) as response:
            return json.loads(response.read() or "{}")

    def watch(self, path: str, handle: Callable[[Any], None], *, timeout: float) -> NoReturn:
        """Opens a stream once, and calls `handle` for each event, with the cluster's id added as "cluster".

        Raises Error when the stream ends or is silent for `timeout` seconds. The next request goes to another server.
        """
        with self._open("GET", path, None, {}, timeout) as response:
            for line in response:
                event = json.loads(line)
                if event["op"] == "error":
                    raise Error(event["error"], event["code"], 503)
                handle({**event, "cluster": response.headers["X-Veena-Cluster"]})
            raise Error("the stream has ended")

    @contextlib.contextmanager
    def _open(self, method: str, path: str, body: object, headers: Mapping[str, str], timeout: float) -> Iterator[Any]:
        """Yields a successful response. A failure while the caller reads it counts as the server's too."""
        self._reload_files()
        server = self._server
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.urls[server] + path, data, method=method)
        secrets = {"Authorization": self._authorization} if self._authorization else {}
        for name, value in {"Content-Type": "application/json", **secrets, **headers}.items():
            request.add_unredirected_header(name, value)
        try:
            with self._send(request, timeout) as response:
                yield response
        except Error as error:
            if error.status is None or error.status >= 500 or error.status == 401:
                self._server = (server + 1) % len(self.urls)
            raise

    @contextlib.contextmanager
    def _send(self, request: urllib.request.Request, timeout: float) -> Iterator[Any]:
        try:
            try:
                response = self._opener.open(request, timeout=timeout)
            except urllib.error.HTTPError as rejection:
                response = rejection
            with response:
                status = response.status
                # A proxy's 404 must not make a worker believe that veena has forgotten it.
                if "X-Veena-Node" not in response.headers:
                    raise Error(f"{request.host}: HTTP status {status} is not a response of veena")
                if status >= 300:
                    body = json.loads(response.read() or "{}")
                    raise Error(body.get("error", f"HTTP status {status}"), body.get("code", ""), status)
                yield response
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise Error(f"{request.host}: {error}") from error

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
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        try:
            context.load_verify_locations(cadata=pem)
        except (ssl.SSLError, ValueError) as error:
            raise ValueError(f"{self._cacert} does not hold valid PEM certificates") from error
        self._opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=context))
        self._trusted = pem
