"""Runs the shards of a topic without work, and prints a line for each start. It first looks up a thousand keys."""
import os
import sys

import veena


def work(_: veena.Shard, run: veena.Run) -> None:
    os.write(1, b"start\n")  # One write, so that the lines of two threads do not mix.
    run.sleep()


routes = veena.Routes("jobs")
for key in range(1000):
    routes.lookup(str(key))
veena.Worker(sys.argv[1], work).run()
