"""A table of situations, each of which runs side by side for several clients."""
import contextlib
import multiprocessing
import os
import shutil
import signal
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
VEENA = os.getenv("VEENA", "build/veena")
NODE = shutil.which("node") or "node"  # A driver's environment has no PATH.


def eventually(what, condition, seconds=20):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, "timed out: " + what
        time.sleep(0.02)


class Table:
    def __init__(self):
        self.situations = {}

    def situation(self, *tags, **variants):
        def add(function):
            for name, argument in variants.items():
                self.situations[f"{function.__name__}_{name}"] = tags, function, [argument]
            if not variants:
                self.situations[function.__name__] = tags, function, []
        return add

    def run(self, make_lab, directory, client, name):
        signal.signal(signal.SIGALRM, signal.default_int_handler)  # It raises, so the drivers are ended.
        signal.alarm(60)
        _, function, arguments = self.situations[name]
        with contextlib.ExitStack() as cleanup:
            function(make_lab(directory, client, cleanup), *arguments)

    def run_all(self, make_lab, directory, clients, name):
        """Forks, because starting Python takes longer than most situations."""
        context = multiprocessing.get_context("fork")
        runs = [context.Process(target=self.run, name=client, args=(make_lab, directory, client, name))
                for client in clients.split(",")]
        for process in runs:
            process.start()
        for process in runs:
            process.join()
        failed = [process.name for process in runs if process.exitcode != 0]
        assert not failed, f"failed or timed out: {failed}"

    def main(self, make_lab):
        if len(sys.argv) == 1:
            for name, (tags, *_) in self.situations.items():
                print(name, *tags)
        else:
            self.run_all(make_lab, *sys.argv[1:])
