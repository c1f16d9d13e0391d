#!/usr/bin/env python3
"""Read a key from the sharded cache, or store a value. It needs the package in contrib/python.

    ./client.py TOPIC KEY [VALUE]
"""
import contextlib
import http.client
import sys
import time
import urllib.parse

import veena

PATIENCE_S = 30  # longer than a failover


def request(routes: veena.Routes, key: str, value: bytes | None) -> tuple[int, bytes]:
    """Looks the key up again after each failure, because its shard may be moving to another worker."""
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        route = routes.lookup(key)
        if route.alive and route.addr:
            connection = http.client.HTTPConnection(route.addr, timeout=2)
            with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
                connection.request("GET" if value is None else "PUT", "/" + urllib.parse.quote(key, safe=""), value)
                response = connection.getresponse()
                if response.status != http.HTTPStatus.MISDIRECTED_REQUEST:
                    return response.status, response.read()
        time.sleep(0.1)
    raise TimeoutError(f"the shard of {key!r} did not respond within {PATIENCE_S} s")


def main(args: list[str]) -> None:
    if len(args) not in (2, 3):
        sys.exit(__doc__)
    value = args[2].encode() if len(args) == 3 else None
    try:
        status, body = request(veena.Routes(args[0]), args[1], value)
    except (veena.Error, OSError, ValueError) as error:
        sys.exit(str(error))
    if status != http.HTTPStatus.OK:
        sys.exit(f"{args[1]}: {http.client.responses[status]}")
    if value is None:
        sys.stdout.buffer.write(body + b"\n")


if __name__ == "__main__":
    main(sys.argv[1:])
