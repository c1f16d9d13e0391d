"""The HTTP probes of a worker, /healthz and /readyz."""
import contextlib
import socket
import threading
from collections.abc import Callable, Generator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@contextlib.contextmanager
def serve_probes(address: tuple[str, int], why_unready: Callable[[], str | None]) -> Generator[None]:
    class Server(ThreadingHTTPServer):
        address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET

    class Handler(BaseHTTPRequestHandler):
        timeout = 5

        def do_GET(self) -> None:
            path = self.path.partition("?")[0]
            if path == "/healthz":
                self.respond(200, "ok")
            elif path != "/readyz":
                self.respond(404, "expected /readyz or /healthz")
            elif reason := why_unready():
                self.respond(503, f"not ready: {reason}")
            else:
                self.respond(200, "ready")

        def respond(self, status: int, text: str) -> None:
            body = f"{text}\n".encode()
            self.send_response_only(status)
            self.send_header("Content-Type", "text/plain")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with Server(address, Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
