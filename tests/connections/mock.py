"""A mock of a veena server. Its `mode` selects one of the methods `respond_*`."""
import collections
import contextlib
import http.server
import json
import socket
import threading
import time

Request = collections.namedtuple("Request", "method path headers connection time")


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def handle(self):
        mock = self.server
        self.number = len(mock.connections)
        mock.connections.append("open")
        with contextlib.suppress(OSError):
            if mock.mode == "frozen":  # The kernel accepts the connection, but the TLS handshake hangs.
                threading.Event().wait()
            if mock.tls:
                self.request = mock.tls.wrap_socket(self.request, server_side=True)
                self.setup()
            super().handle()
        mock.connections[self.number] = "closed"
        self.request.close()

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(Request(self.command, self.path, self.headers, self.number, time.monotonic()))
        getattr(self, "respond_" + self.server.mode)()

    do_POST = do_GET

    def log_message(self, *_):
        pass

    def send(self, status, body, length="exact", is_veena=True, close=False):
        data = body if isinstance(body, bytes) else json.dumps(body).encode() + b"\n"
        self.send_response(status)
        if is_veena:
            self.send_header("X-Veena-Node", self.server.name)
            self.send_header("X-Veena-Cluster", self.server.cluster)
        if length:
            self.send_header("Content-Length", len(data) if length == "exact" else length)
        if close:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(data)
        self.wfile.flush()

    def refuse(self, status, code, **fields):
        if self.path == "/healthz":
            self.respond_ready()
        else:
            self.send(status, {"error": "refused", "code": code, **fields})

    def respond_ready(self, close=False):
        if self.path.startswith("/v1/watch"):
            self.send(200, {"op": "progress", "index": 1}, length=None, close=True)
            self.rfile.read(1)
        else:
            self.send(200, {"node": self.server.name, "servers": self.server.listed}, close=close)

    def respond_closing(self):
        self.respond_ready(close=True)

    def respond_frozen(self):
        threading.Event().wait()

    def respond_not_ready(self):
        """Like an older server, it leaves the connection open."""
        self.refuse(503, "no_leader", outcome="none")

    def respond_balancer(self):
        if self.number == 0:
            self.respond_not_ready()
        else:
            self.respond_ready()

    def respond_two_frozen_turns(self):
        """A balancer that chooses a server for each request sends the next two to a frozen one."""
        self.server.mode = "one_frozen_turn"
        self.respond_frozen()

    def respond_one_frozen_turn(self):
        self.server.mode = "ready"
        self.respond_frozen()

    def respond_slow_and_then_overloaded(self):
        """The original request reuses the first connection. A repeat needs another, and may be handled earlier."""
        if self.number > 0:
            self.respond_overloaded()
            return
        time.sleep(0.8)
        while self.server.awaits_repeat and len(self.server.requests) < 2:
            time.sleep(0.02)
        self.respond_ready()

    def respond_unauthenticated(self):
        self.refuse(401, "unauthenticated")

    def respond_overloaded(self):
        self.refuse(503, "overloaded")

    def respond_not_found(self):
        self.refuse(404, "topic_not_found")

    def respond_text(self):
        self.send(200, b"-- a policy\n")

    def respond_login_page(self):
        self.send(200, b"<html>", is_veena=False)

    def respond_missing_page(self):
        self.send(404, b"<html>", is_veena=False)

    def respond_own_health_page(self):
        if self.path == "/healthz":
            self.respond_missing_page()
        else:
            self.respond_ready()

    def respond_gateway_page(self):
        self.send(502, b"<html>", is_veena=False)

    def respond_cut_off(self):
        self.send(200, b'{"node":', length=100, close=True)

    def respond_cut_off_by_proxy(self):
        self.send(200, b'{"node":', length=None, close=True)

    def respond_dropping_writes(self):
        if self.command == "GET":
            self.respond_ready()
        else:
            self.close_connection = True


class Mock(http.server.ThreadingHTTPServer):
    request_queue_size = 64
    awaits_repeat = False

    def __init__(self, name, mode, host, port, tls):
        super().__init__((host, port), Handler)
        self.name, self.mode, self.tls = name, mode, tls
        self.port = self.server_address[1]
        self.address = f"{host}:{self.port}"
        self.url = ("https://" if tls else "http://") + self.address
        self.cluster, self.listed = "c1", []
        self.requests, self.connections = [], []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_bind(self):
        """Unlike the inherited method, this looks no name up."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()

    def handle_error(self, *_):
        pass

    def got(self, prefix):
        return [request for request in self.requests if request.path.startswith(prefix)]
