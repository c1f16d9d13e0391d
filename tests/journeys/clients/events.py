"""The log that all clients share, and that ledger.lua reads. A line is: TIME CLIENT SHARD OUTCOME DETAIL..."""
import os
import threading
import traceback

INTERVAL_S = 0.2  # between two requests to a shard

_log = os.open("/run/week/events.log", os.O_WRONLY | os.O_APPEND)


def now():
    """Reads a monotonic clock that shell scripts can read too."""
    with open("/proc/uptime") as file:
        return file.read().split()[0]


def record(*fields, time=None):
    line = " ".join(str(field) for field in (time or now(), *fields))
    os.write(_log, line.replace("\n", " ").encode() + b"\n")


def start(function, *args):
    """Runs the function in a thread. If it ends, so does the program, which fails the step."""
    def run():
        try:
            function(*args)
        except Exception:
            traceback.print_exc()
        os._exit(1)
    threading.Thread(target=run).start()
