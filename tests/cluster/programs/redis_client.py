"""Read and increment a counter in kv-0 as a Sentinel client does, without WAIT, until interrupted.

Usage: redis_client.py PORT,PORT...

Prints each new value, and each error that redis-py does not treat as a reason to reconnect. The output begins with
the first write, because a new shard can respond with MASTERDOWN until its first primary is promoted.
"""

import os
import sys
import time

import redis
from redis.sentinel import Sentinel

password = os.environ["REDISCLI_AUTH"]
agents = [("127.0.0.1", int(port)) for port in sys.argv[1].split(",")]
primary = Sentinel(agents, sentinel_kwargs={"password": password}, password=password).master_for("kv-0")
has_written = False
while True:
    try:
        primary.get("count")
        print(primary.incr("count"), flush=True)
        has_written = True
    except redis.ConnectionError:
        pass
    except redis.RedisError as error:
        if has_written:
            print(repr(error), flush=True)
    time.sleep(0.001)
