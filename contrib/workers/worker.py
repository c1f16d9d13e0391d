#!/usr/bin/env python3
"""The Python worker at its path and with its interface of release 0.4.0. New programs use the package in ../python.

Run as a program, it does the work that `veena conformance --worker` expects.
"""
import os
import sys
import time
from pathlib import Path
from typing import Callable

PACKAGE_ROOT = Path(__file__).resolve().parent.parent / "python"
if (PACKAGE_ROOT / "veena").is_dir():  # A copy of this file in another place uses the installed package.
    sys.path.insert(0, str(PACKAGE_ROOT))

import veena  # noqa: E402
from veena.shards import now  # noqa: E402, F401

Shard = tuple[str, int, int]  # topic, number, fencing token
Work = Callable[[Shard, Callable[[], bool]], None]  # It must return soon after its second argument returns False.


class Worker(veena.Worker):
    def __init__(self, urls: list[str], token: str, topics: list[str], work: Work) -> None:
        super().__init__(topics, lambda shard, run: work((shard.topic, shard.number, shard.token), run.is_active),
                         client=veena.Client(urls, token=token, cacert=os.getenv("VEENA_CACERT", "")))

    @property
    def id(self) -> str:
        session = self._session
        return session.id if session else ""

    def run(self, *, handle_signals: bool = False) -> None:
        """Serves shards until `leaving` is set, and keeps trying if veena refuses the registration."""
        while not self.leaving:
            try:
                super().run(handle_signals=handle_signals)
            except veena.Error:
                time.sleep(1)  # The refusal has been logged.


def log_work(shard: Shard, is_active: Callable[[], bool]) -> None:
    """Stands for real work, in the form that `veena conformance --worker` expects."""
    with open(os.environ["WORKER_LOG"], "a", buffering=1) as log:
        while is_active():
            time.sleep(0.1)
            log.write("%s %s %d %d\n" % (os.environ["WORKER_NAME"], *shard))


def main() -> None:
    for name in "WORKER_TOPIC", "WORKER_NAME", "WORKER_LOG":
        if not os.getenv(name):
            sys.exit(f"worker.py: {name} is not set")
    try:
        veena.Worker(os.environ["WORKER_TOPIC"], lambda shard, run: log_work(shard, run.is_active),
                     name=os.environ["WORKER_NAME"]).run()
    except (veena.Error, OSError, ValueError) as error:
        sys.exit(f"worker.py: {error}")


if __name__ == "__main__":
    main()
