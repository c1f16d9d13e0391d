#!/usr/bin/env python3
"""A worker that does the work which `veena conformance --worker` expects.

With WORKER_WARM_S, each shard first warms up for that many seconds.
"""
import os
import sys
import time

import veena


def load_state(shard: veena.Shard, run: veena.Run) -> float:
    run.sleep(float(os.environ["WORKER_WARM_S"]))
    return time.monotonic()


def log_work(shard: veena.Shard, run: veena.Run) -> None:
    if run.warmed:
        sys.stderr.write(f"{shard.topic}/{shard.number} catches up with {time.monotonic() - run.warmed:.2f} s\n")
    line = "%s %s %d %d" % (os.environ["WORKER_NAME"], *shard)
    sys.stderr.write(f"{shard.topic}/{shard.number} starts with the labels {run.labels}\n")
    with open(os.environ["WORKER_LOG"], "a", buffering=1) as log:
        while run.is_active():
            run.alive()
            while os.path.exists(os.getenv("WORKER_BLOCK", "")):  # This stands for a long job that does not stop.
                time.sleep(0.1)
                log.write(f"{line} blocked\n")
            time.sleep(0.1)
            log.write(f"{line}\n")


def main() -> None:
    for name in "WORKER_TOPIC", "WORKER_NAME", "WORKER_LOG":
        if not os.getenv(name):
            sys.exit(f"example.py: {name} is not set")
    try:
        warm_s = os.getenv("WORKER_WARM_S")
        veena.Worker(os.environ["WORKER_TOPIC"], log_work, name=os.environ["WORKER_NAME"], watchdog=30,
                     warm=load_state if warm_s else None,
                     handover_wait=60 + 10 * float(warm_s) if warm_s else None).run()
    except (veena.Error, OSError, ValueError) as error:
        sys.exit(f"example.py: {error}")


if __name__ == "__main__":
    main()
