"""Use Redis through the recipe of docs/redis.md, as the restricted user `app`.

    keys.py write         write a new key to each shard, again and again
    keys.py list TOPIC    print each key as SHARD_NUMBER KEY VALUE
    keys.py get SHARD KEY print one value
    keys.py crowd SHARD   open connections to the primary without end, as a leaking pool does
"""
import itertools
import pathlib
import re
import sys
import time

import redis

import events

# A WAIT makes the replicas acknowledge everything at once, so the writes without it need shards of their own.
WITH_WAIT, WITHOUT_WAIT = (0, 1, 2), (3, 4, 5)

GUIDE = pathlib.Path("/run/new/share/doc/veena/docs/redis.md").read_text()
CONNECT, WRITE = re.search(r"```python\n(.*?master_for.*?\n)(.*?)```", GUIDE, re.DOTALL).groups()


def read_password():
    return pathlib.Path("/run/week/redis.users").read_text().split()[1]


def connect(name):
    """Returns the recipe's variables."""
    variables = {}
    source = CONNECT.replace('"..."', repr(read_password())).replace('"cache-0"', repr(name))
    exec(source.replace('"cluster/', '"/run/week/cluster/'), variables)
    return variables


def write_confirmed(variables, key):
    exec(WRITE.replace('"key"', repr(key)), variables)
    return variables["confirmed"]


def write_plain(variables, key):
    return variables["shard"].set(key, "value")


def keep_writing(client, write, number):
    variables = connect(f"cache-{number}")
    for sequence in itertools.count():
        if variables["options"]["password"] != read_password():
            variables = connect(f"cache-{number}")
        key = f"key{sequence}"
        try:
            outcome = ("ok", key, "value") if write(variables, key) else ("error", "not confirmed")
        except redis.RedisError as error:
            outcome = ("error", repr(error))
        events.record(client, f"cache/{number}", *outcome)
        time.sleep(events.INTERVAL_S)


def list_keys(topic):
    for number in WITH_WAIT + WITHOUT_WAIT:
        variables = connect(f"{topic}-{number}")
        keys = variables["shard"].keys("key*")
        for key, value in zip(keys, variables["shard"].mget(keys)):
            print(number, key.decode(), value.decode())


def crowd(name):
    variables = connect(name)
    while True:
        try:
            variables["shard"].connection_pool.get_connection("PING")
        except redis.RedisError:
            time.sleep(events.INTERVAL_S)


if sys.argv[1] == "list":
    list_keys(sys.argv[2])
elif sys.argv[1] == "get":
    recipe = connect(sys.argv[2])
    print(recipe["shard"].get(sys.argv[3]).decode())
elif sys.argv[1] == "crowd":
    crowd(sys.argv[2])
else:
    for shard in WITH_WAIT:
        events.start(keep_writing, "wait", write_confirmed, shard)
    for shard in WITHOUT_WAIT:
        events.start(keep_writing, "no-wait", write_plain, shard)
