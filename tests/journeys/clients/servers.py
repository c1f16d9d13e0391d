"""Talk to Redis servers without discovery, as a client does that remembers their ports.

    servers.py run HOST WORD...    run a command as the administrator on each server of a host
    servers.py await-login HOST    fail unless each starting server accepts `app` as soon as it responds
    servers.py accept FILE         print how many servers accept the last password of a users file: all, some or none
"""
import json
import pathlib
import sys
import time

import redis

WEEK = pathlib.Path("/run/week")
CA = str(WEEK / "cluster/ca.pem")


def addresses(host):
    """Lists the host's servers of the topic `cache`."""
    files = list(WEEK.glob(f"hosts/{host}/var/lib/veena-redis/*/shards/cache-*/state.json"))
    assert files, f"{host} has no shards"
    return [(f"10.0.{host[1:]}.1", json.loads(file.read_text())["port"]) for file in files]


def accepts(address, users):
    """Waits until the server responds, and returns whether it accepts the login."""
    host, port = address
    name, password, *_ = (WEEK / users).read_text().splitlines()[-1].split()
    while True:
        try:
            redis.SSLConnection(host=host, port=port, username=name, password=password, ssl_ca_certs=CA).connect()
            return True
        except (redis.AuthenticationError, redis.ResponseError):
            return False
        except redis.ConnectionError:
            time.sleep(0.02)


def run(host, *words):
    password = (WEEK / "redis.password").read_text().strip()
    for address in addresses(host):
        print(redis.Redis(*address, password=password, ssl=True, ssl_ca_certs=CA).execute_command(*words))


def await_login(host):
    for address in addresses(host):
        assert accepts(address, "redis.users"), f"{address} rejects a right password"


def accept(users):
    results = [accepts(address, users) for host in ("r1", "r2", "r3") for address in addresses(host)]
    print("all" if all(results) else "some" if any(results) else "none")


{"run": run, "await-login": await_login, "accept": accept}[sys.argv[1]](*sys.argv[2:])
