"""A TCP load balancer that behaves like the chart's Kubernetes Service. It runs until it is killed.

    balancer.py CA_FILE PORT SERVER_PORT...

It sends every connection to the first server until it gets SIGUSR1, and then to each ready server in turn. It notices
a server that is not ready only after three failed probes, and it never closes a connection by itself.
"""
import asyncio
import contextlib
import itertools
import signal
import ssl
import sys
import time

PERIOD_S, TIMEOUT_S, FAILURES_MAX = 2, 3, 3

tls = ssl.create_default_context(cafile=sys.argv[1])
tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Python would refuse the test CA, which has no key usage.
port, *servers = map(int, sys.argv[2:])
failures = dict.fromkeys(servers, 0)
in_rotation, turns = servers[:1], itertools.count()


async def is_ready(server):
    reader, writer = await asyncio.open_connection("127.0.0.1", server, ssl=tls)
    with contextlib.closing(writer):
        writer.write(b"GET /readyz HTTP/1.0\r\n\r\n")
        return b" 200 " in await reader.readline()


async def probe(server):
    while True:
        await asyncio.sleep(PERIOD_S)
        count = failures[server] + 1
        with contextlib.suppress(OSError, asyncio.TimeoutError):
            if await asyncio.wait_for(is_ready(server), TIMEOUT_S):
                count = 0
        failures[server] = count


async def copy(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


async def relay(reader, writer):
    ready = [server for server in in_rotation if failures[server] < FAILURES_MAX] or in_rotation
    server = ready[next(turns) % len(ready)]
    print(time.strftime("%T"), "connects to", server, "of", ready, flush=True)
    with contextlib.closing(writer), contextlib.suppress(OSError):
        back_reader, back_writer = await asyncio.open_connection("127.0.0.1", server)
        await asyncio.gather(copy(reader, back_writer), copy(back_reader, writer))


async def main():
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, in_rotation.extend, servers[1:])
    await asyncio.start_server(relay, "127.0.0.1", port)
    print("listening", flush=True)
    await asyncio.gather(*map(probe, servers))


asyncio.run(main())
