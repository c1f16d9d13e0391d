"""Store a value in each shard of the example cache, again and again, with the example's client: web.py SHARDS"""
import itertools
import sys
import time

import veena
from client import request

import events

ROUTES = veena.Routes("web")


def keep_storing(shard):
    key = next(key for key in map(str, itertools.count()) if ROUTES.lookup(key).shard == shard)
    while True:
        try:
            status, _ = request(ROUTES, key, b"value")
            events.record("http", f"web/{shard}", "ok" if status == 200 else "error", status)
        except TimeoutError as error:
            events.record("http", f"web/{shard}", "error", error)
        time.sleep(2 * events.INTERVAL_S)


for number in range(int(sys.argv[1])):
    events.start(keep_storing, number)
