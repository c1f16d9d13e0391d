#!/usr/bin/env python3
"""The single-file worker of release 0.4.0, for the programs that import, extend or copy it.

New programs use the package in ../python, which also reports whether shards run. The rule numbers are those of
docs/reference/workers.md.
"""
import base64
import http.client
import json
import os
import re
import signal
import ssl
import sys
import threading
import time
import urllib.error
import urllib.request
from typing import Any, Callable

Shard = tuple[str, int, int]  # topic, number, fencing token
Work = Callable[[Shard, Callable[[], bool]], None]  # It must return soon after its second argument returns False.
NO_RESPONSE = 599
PARTIAL_CHAIN = 0x80000  # An intermediate CA is a trust anchor even without its root. Python 3.9 lacks the name.
LOOPBACK = re.compile(r"https?://(127(\.\d+){3}|\[::1\]|([^/:@]+\.)?localhost)(:\d+)?/", re.IGNORECASE)
ATTEMPTS = 3  # A shard is released with an error after this many exceptions in a row.


def now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def read_secret(variable: str) -> str:
    """Returns the first line that is not blank of the file that VARIABLE_FILE names, or else the variable's value."""
    if not os.getenv(variable + "_FILE"):
        return os.getenv(variable, "")
    with open(os.environ[variable + "_FILE"], encoding="utf-8-sig") as file:
        return next((line.rstrip("\n") for line in file if line.strip()), "")


def authorization(token: str) -> str:
    if token or not os.getenv("VEENA_USER"):
        return f"Bearer {token}"
    return "Basic " + base64.b64encode(f"{os.environ['VEENA_USER']}:{read_secret('VEENA_PASSWORD')}".encode()).decode()


class Worker:
    def __init__(self, urls: list[str], token: str, topics: list[str], work: Work) -> None:
        self.urls, self.token, self.topics, self.work = urls, token, topics, work
        self.server, self.id, self.session, self.version, self.leaving = 0, "", "", 0, False
        self.stop_at: dict[Shard, float] = {}  # the shards that may run, and until when
        self.running: set[Shard] = set()
        self.wake = threading.Event()
        self._errors: dict[Shard, list[str]] = {}
        cacert = os.getenv("VEENA_CACERT")
        self._tls = ssl.create_default_context(cafile=cacert or None)
        self._tls.verify_flags |= PARTIAL_CHAIN
        # Python 3.13 would refuse a CA without a key usage, which the servers and all other clients accept.
        self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def call(self, method: str, path: str, body: object, timeout: float) -> tuple[int, Any]:
        server = self.server
        headers = {"Authorization": authorization(self.token), "Content-Type": "application/json"}
        if self.id:
            path, headers["X-Veena-Session"] = f"/{self.id}{path}", f"{self.id}:{self.session}"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.urls[server]}/v1/workers{path}", data, headers, method=method)
        proxies = urllib.request.ProxyHandler({} if LOOPBACK.match(request.full_url) else None)
        opener = urllib.request.build_opener(proxies, urllib.request.HTTPSHandler(context=self._tls))
        try:
            with opener.open(request, timeout=timeout) as response:
                return response.status, json.loads(response.read() or "{}")
        except (OSError, http.client.HTTPException, ValueError) as error:
            status = error.code if isinstance(error, urllib.error.HTTPError) else NO_RESPONSE
            print(f"{method} {request.full_url}: {error}", file=sys.stderr)
        if status >= 500:
            self.server = (server + 1) % len(self.urls)
        time.sleep(0.1 if status >= 500 or status == 404 else 1)
        return status, None

    def poll_changes(self) -> None:
        while True:
            status, hint = self.call("GET", f"/changes?version={self.version}", None, 5) if self.id else (0, None)
            if status == 404 or hint and hint["version"] > self.version:
                self.wake.set()
            time.sleep(0.02)

    def run_shard(self, shard: Shard) -> None:
        try:
            self.work(shard, lambda: now() < self.stop_at.get(shard, 0))
            self._errors.pop(shard, None)
        except Exception as error:
            self._errors.setdefault(shard, []).append(repr(error)[:200])
            raise
        finally:
            if now() < self.stop_at.get(shard, 0):
                time.sleep(1)  # It ended early, and is started again.
            self.running.remove(shard)
            self.wake.set()

    def _final_error(self, shard: Shard) -> str:
        errors = self._errors.get(shard, [])
        return errors[-1] if len(errors) >= ATTEMPTS else ""

    def serve(self, interval: float, lease: float) -> None:
        """Sends heartbeats until veena has forgotten this worker, or the worker has handed everything over."""
        asked: list[Shard] = []  # Rule 5: veena keeps asking for a release until it has received it.
        give_up_at, status = float("inf"), 200
        while now() < give_up_at:
            give_up_at = min(give_up_at, now() + lease) if self.leaving else give_up_at
            if status == NO_RESPONSE:  # rule 1
                status, _ = self.call("GET", "/changes?version=1", None, lease / 3)
                continue
            self.wake.clear()
            sent, leaving = now(), self.leaving
            released = [{"topic": s[0], "partition": s[1], "token": s[2], "error": self._final_error(s)}
                        for s in asked if s not in self.running]
            body = {"version": self.version, "released": released[:4096], "leaving": leaving}
            status, response = self.call("POST", "/heartbeat", body, lease / 3)
            if status == 404 or response and leaving and not response["shards"]:
                return
            if not response:
                continue
            self.version = response["version"]
            interval, lease = response["heartbeat_ms"] / 1000, response["lease_ms"] / 1000
            listed = {(s["topic"], s["partition"], s["token"]): s for s in response["shards"]}
            asked = [shard for shard, s in listed.items()
                     if s["release"] or shard in asked or self._final_error(shard)]  # rule 4
            for shard in self._errors.copy().keys() - listed.keys():
                self._errors.pop(shard, None)
            # Rules 2 and 6. The last quarter of the lease is the time that the work has to stop.
            self.stop_at = {shard: float("inf") if s["write_without_lease"] else sent + 0.75 * lease
                            for shard, s in listed.items() if shard not in asked}
            busy = {shard[:2] for shard in self.running.copy()}
            for shard in self.stop_at:
                if shard[:2] not in busy:  # rule 3
                    self.running.add(shard)
                    threading.Thread(target=self.run_shard, args=(shard,)).start()
            if self.running.issuperset(asked):
                self.wake.wait(sent + interval - now())  # rule 1

    def run(self) -> None:
        """Serves shards until `leaving` is set."""
        threading.Thread(target=self.poll_changes, daemon=True).start()
        while not self.leaving:
            self.id, self.version = "", 0
            _, terms = self.call("POST", "", {"topics": self.topics}, 3)
            if terms:
                self.session, self.id = terms["session"], terms["id"]
                self.serve(terms["heartbeat_ms"] / 1000, terms["lease_ms"] / 1000)
            self.stop_at = {}  # rule 7
            while self.running:
                time.sleep(0.01)
        if self.id:
            self.call("DELETE", "", None, 3)


def log_work(shard: Shard, is_active: Callable[[], bool]) -> None:
    """Stands for real work, in the form that `veena conformance --worker` expects."""
    with open(os.environ["WORKER_LOG"], "a", buffering=1) as log:
        while is_active():
            time.sleep(0.1)
            log.write("%s %s %d %d\n" % (os.environ["WORKER_NAME"], *shard))


if __name__ == "__main__":
    for name in "WORKER_TOPIC", "WORKER_NAME", "WORKER_LOG":
        if not os.getenv(name):
            sys.exit(f"worker.py: {name} is not set")
    servers = (os.getenv("VEENA_URL") or "http://127.0.0.1:7942").split(",")
    worker = Worker(servers, read_secret("VEENA_TOKEN").strip(), [os.environ["WORKER_TOPIC"]], log_work)
    signal.signal(signal.SIGTERM, lambda *_: setattr(worker, "leaving", True))
    worker.run()
