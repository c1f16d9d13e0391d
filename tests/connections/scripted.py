"""The Python worker under shards.py, which describes its behaviour. With an argument, it uses asyncio."""
import asyncio
import ctypes
import itertools
import multiprocessing
import os
import signal
import sys
import time

import veena

OPTIONS = os.environ["OPTIONS"].split()
numbers = itertools.count(1)


def log(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def fail():
    raise RuntimeError("outer " * 50) from ExceptionGroup("", [ConnectionError("the database is down")])


def is_open():
    return os.path.exists(os.environ["GATE"])


def begin_warmup(run):
    number = next(numbers)
    log("warm", number)
    if run.labels.get("warm") == "fail":
        fail()
    return number


def begin_work(shard, run):
    log("start", shard.token, run.warmed or 0)
    if run.labels.get("work") == "fail":
        fail()
    elif run.labels.get("work") == "block":
        ctypes.PyDLL(None).sleep(100)  # It holds the interpreter.


def warm(shard, run):
    number = begin_warmup(run)
    while not is_open():
        if not run.is_active() and run.labels.get("warm") != "stubborn":
            log("cancel", number)
            raise RuntimeError("cancelled")
        time.sleep(0.01)
    return number


def work(shard, run):
    begin_work(shard, run)
    run.sleep()
    log("stop", shard.token)
    while run.labels.get("work") == "stubborn" and not is_open():
        time.sleep(0.01)


async def warm_async(shard, run):
    number = begin_warmup(run)
    while not is_open():
        try:
            await asyncio.sleep(0.01)
        except asyncio.CancelledError:
            if run.labels.get("warm") != "stubborn":
                log("cancel", number)
                raise
    return number


async def work_async(shard, run):
    begin_work(shard, run)
    try:
        await asyncio.Event().wait()
    finally:
        log("stop", shard.token)
        while run.labels.get("work") == "stubborn" and not is_open():
            await asyncio.sleep(0.01)


if "child" in OPTIONS:  # Python waits for the child before it exits.
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(100,))
    child.start()
    log("child", child.pid)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))

chosen_warm, chosen_work = (warm_async, work_async) if sys.argv[1:] else (warm, work)
veena.Worker("jobs", chosen_work, warm=chosen_warm if "warm" in OPTIONS else None,
             discard=lambda shard, number: log("discard", number), warm_timeout=0.5 if "timeout" in OPTIONS else 600,
             handover_wait=0.1 if "hurry" in OPTIONS else None, outlive_lease="outlive" in OPTIONS,
             load=lambda shard: {"jobs_per_s": 1.5}).run()
