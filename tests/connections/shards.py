"""How the libraries run and warm up shards, as one table for all of them, against a mock of the worker protocol.

    shards.py                          lists the situations, with their tags
    shards.py DIR CLIENTS SITUATION    runs one, side by side for each library of a comma-separated list

A scripted worker prints `warm N` for its Nth warm-up, `cancel N`, `discard N`, `start TOKEN N` and `stop TOKEN`. A
warm-up lasts until the file GATE exists. The topic's labels change that:

    warm=fail, work=fail   The function fails with a long error, whose innermost reason is "the database is down".
    warm=stubborn          The warm-up ignores its cancellation.
    work=stubborn          The work returns after its stop only once GATE exists.
    work=block             The work never returns. It blocks the event loop, or holds the interpreter.
    work=busy              Each turn of Node's event loop takes 3 seconds.

OPTIONS has words: `warm` for a warm-up function, `timeout` for a short limit on it, `hurry` for a short wait for
successors, and `outlive` for work that may outlive its lease. With `child`, a Python worker prints `child PID` for a
child that it starts, and SIGTERM raises SystemExit.
"""
import http.server
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
import time

from table import HERE, NODE, VEENA, Table, eventually

WORKERS = {
    "go": [os.path.dirname(VEENA) + "/connections-driver", "--scripted"],
    "python": [sys.executable, "-B", HERE + "/scripted.py"],
    "asyncio": [sys.executable, "-B", HERE + "/scripted.py", "asyncio"],
    "node": [NODE, HERE + "/scripted.mjs"],
}
SHARD = {"topic": "jobs", "topic_id": "t1", "partition": 0, "count": 1}
SHORT_LEASE_MS = 4000
table = Table()
situation = table.situation


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        status, response = self.server.lab.respond(self.path.partition("?")[0].rpartition("/")[2], body)
        data = json.dumps(response).encode()
        self.send_response(status)
        self.send_header("X-Veena-Node", "n1")
        self.send_header("Content-Length", len(data))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_DELETE = do_POST

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    def handle_error(self, *_):
        pass


class Lab:
    def __init__(self, directory, client, stack):
        self.client, self.stack = client, stack
        self.directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)))
        self.terms = {"heartbeat_ms": 50, "lease_ms": 60000, "accepts_warming": True}
        self.lists = {"shards": []}
        self.heartbeats, self.loads = [], []
        self.status = 200

    def respond(self, request, body):
        if request == "changes":
            time.sleep(0 if self.status != 200 else 0.5)
        if self.status != 200:
            return self.status, {"error": "refused", "code": "refused"}
        if request == "stats":
            self.loads.append(body)
        elif request == "heartbeat":
            lists = self.lists
            self.heartbeats.append(body)
            digest = str(hash(json.dumps(lists)))
            if body.get("shards_digest") == digest:
                lists = {"shards": [], "shards_unchanged": True}
            return 200, {"version": 1, "shards_digest": digest, **self.terms, **lists}
        return 200, {"id": "w", "session": "s", "version": 1, **self.terms}

    def start(self, options="", prefix=(), **terms):
        self.terms.update(terms)
        server = Server(("127.0.0.1", 0), Handler)
        server.lab = self
        threading.Thread(target=server.serve_forever, daemon=True).start()
        env = {"VEENA_URL": f"http://127.0.0.1:{server.server_port}", "PYTHONPATH": HERE + "/../../contrib/python",
               "OPTIONS": options, "GATE": str(self.directory / "gate"), "PATH": os.environ["PATH"]}
        with open(self.directory / "out", "w") as out, open(self.directory / "log", "w") as log:
            self.worker = subprocess.Popen([*prefix, *WORKERS[self.client]], env=env, stdout=out, stderr=log)
        self.stack.callback(lambda: print(self.client, self.events(), self.heartbeats[-1:], self.log()))
        self.stack.enter_context(self.worker)
        self.stack.callback(self.worker.kill)

    def offer(self, labels=None, **fields):
        self.lists = {"shards": [], "warmups": [{**SHARD, "move_id": 5, "warm": False, **fields}],
                      "topic_labels": {"jobs": labels or {}}}

    def grant(self, labels=None, **fields):
        item = {**SHARD, "token": 7, "release": False, "write_without_lease": False, "state": "starting", **fields}
        self.lists = {"shards": [item], "topic_labels": {"jobs": labels or {}}}

    def unlist(self):
        self.lists = {"shards": []}

    def open_gate(self):
        (self.directory / "gate").touch()

    def events(self):
        return (self.directory / "out").read_text().splitlines()

    def log(self):
        return (self.directory / "log").read_text()

    def settle(self):
        """Returns a heartbeat that the worker has sent after it has applied the current lists."""
        count = len(self.heartbeats)
        eventually("heartbeats", lambda: len(self.heartbeats) > count + 2)
        return self.heartbeats[-1]

    def has_printed(self, *events):
        eventually(f"the events {events}", lambda: len(self.events()) >= len(events))
        if self.worker.poll() is None and self.status == 200:
            self.settle()
        assert self.events() == list(events)

    def reports(self, field, **expected):
        """Returns the item, once a heartbeat has one with these values."""
        def find():
            items = self.heartbeats[-1].get(field, []) if self.heartbeats else []
            found.extend(item for item in items if expected.items() <= item.items())
            return found

        found = []
        eventually(f"{field} has {expected}", find)
        return found[0]

    def exits(self, status):
        assert self.worker.wait(30) == status

    def survives_a_lease(self):
        time.sleep(1.1 * self.terms["lease_ms"] / 1000)
        assert self.worker.poll() is None


# ---- warming ----

@situation()
def warms_up_for_a_move_and_starts_with_the_result(lab):
    lab.offer()
    lab.start("warm")
    lab.has_printed("warm 1")
    assert (lab.heartbeats[0]["warm_limit"], lab.heartbeats[0]["reports_states"]) == (4, True)
    assert not lab.settle().get("warmed")
    lab.open_gate()
    lab.reports("warmed")
    assert lab.settle()["warmed"] == [{"topic": "jobs", "partition": 0, "move_id": 5}]
    lab.offer(warm=True)
    assert not lab.settle().get("warmed")
    lab.grant()
    lab.reports("states", state="running")
    lab.grant(release=True)
    lab.reports("released", token=7)
    lab.has_printed("warm 1", "start 7 1", "stop 7")


@situation("slow")
def continues_a_warmup_when_the_shard_arrives_early(lab):
    lab.offer()
    lab.start("warm")
    lab.has_printed("warm 1")
    lab.grant()
    lab.reports("states", state="warming")
    lab.grant(warming=True)
    assert not lab.settle().get("states")
    lab.open_gate()
    lab.reports("states", state="running")
    lab.has_printed("warm 1", "start 7 1")


@situation("slow")
def sends_no_new_field_to_an_old_server(lab):
    lab.grant()
    lab.start("warm", accepts_warming=False)
    lab.has_printed("warm 1")
    lab.open_gate()
    lab.has_printed("warm 1", "start 7 1")
    assert "warm" not in json.dumps(lab.heartbeats)


@situation("slow")
def sends_no_new_field_without_a_warmup_function(lab):
    lab.grant()
    lab.start()
    lab.has_printed("start 7 0")
    assert "warm" not in json.dumps(lab.heartbeats) and not lab.heartbeats[0].get("reports_states")


@situation()
def discards_a_result_that_arrives_after_its_cancellation(lab):
    lab.offer({"warm": "stubborn"})
    lab.start("warm")
    lab.has_printed("warm 1")
    lab.unlist()
    lab.settle()
    lab.grant()
    lab.has_printed("warm 1")
    lab.open_gate()
    lab.has_printed("warm 1", "discard 1", "warm 2", "start 7 2")


@situation("slow", its_move_is_abandoned=Lab.unlist, its_shard_is_released=lambda lab: lab.grant(release=True),
           the_worker_is_forgotten=lambda lab: setattr(lab, "status", 404),
           the_worker_leaves=lambda lab: lab.worker.terminate())
def cancels_a_warmup_if(lab, end):
    lab.offer()
    lab.start("warm")
    lab.has_printed("warm 1")
    end(lab)
    eventually("the cancellation", lambda: lab.events() == ["warm 1", "cancel 1"])


@situation("slow")
def discards_a_result_before_it_exits(lab):
    lab.open_gate()
    lab.offer()
    lab.start("warm")
    lab.reports("warmed")
    lab.worker.terminate()
    lab.exits(0)
    lab.has_printed("warm 1", "discard 1")


@situation("slow", topic_id={"topic_id": "t2"}, count={"count": 2}, labels={"labels": {"plan": "big"}})
def warms_up_again_after_a_change_of(lab, change):
    lab.open_gate()
    lab.offer()
    lab.start("warm")
    lab.reports("warmed")
    lab.grant(**change)
    lab.has_printed("warm 1", "discard 1", "warm 2", "start 7 2")


@situation("slow")
def warms_up_only_after_its_own_work_has_ended(lab):
    lab.grant({"work": "stubborn"})
    lab.open_gate()
    lab.start("warm")
    lab.has_printed("warm 1", "start 7 1")
    (lab.directory / "gate").unlink()
    lab.offer()
    lab.has_printed("warm 1", "start 7 1", "stop 7")
    lab.open_gate()
    lab.has_printed("warm 1", "start 7 1", "stop 7", "warm 2")


@situation("slow", fails=("warm", "fail", "the database is down"), hangs=("warm timeout", "stubborn", "took longer"))
def abandons_a_move_whose_warmup(lab, kind):
    options, behaviour, reason = kind
    lab.offer({"warm": behaviour})
    lab.start(options)
    assert reason in lab.reports("warmed", move_id=5)["error"]
    lab.has_printed("warm 1")
    lab.open_gate()
    lab.offer(move_id=6)
    eventually("the next move", lambda: "error" not in lab.reports("warmed", move_id=6))
    assert lab.events().count("discard 1") == (behaviour == "stubborn")


@situation("slow")
def releases_a_shard_after_three_failed_warmups(lab):
    lab.grant({"warm": "fail"})
    lab.start("warm")
    lab.reports("states", state="failed")
    assert "the database is down" in lab.reports("released")["error"]
    lab.has_printed("warm 1", "warm 2", "warm 3")


@situation("slow")
def releases_a_shard_at_once_whose_warmup_hangs(lab):
    lab.grant({"warm": "stubborn"})
    lab.start("warm timeout")
    assert "took longer" in lab.reports("released")["error"]
    lab.open_gate()
    lab.has_printed("warm 1", "discard 1")


@situation("slow")
def warms_up_before_each_restart_and_reports_the_innermost_reason(lab):
    lab.open_gate()
    lab.grant({"work": "fail"})
    lab.start("warm")
    reason = lab.reports("released")["error"]
    assert "outer" in reason and reason.endswith("the database is down") and len(reason) <= 200
    lab.has_printed("warm 1", "start 7 1", "warm 2", "start 7 2", "warm 3", "start 7 3")


@situation("slow")
def waits_for_successors_only_as_long_as_it_is_asked_to(lab):
    lab.grant()
    lab.start("hurry")
    lab.has_printed("start 7 0")
    lab.worker.terminate()
    lab.exits(0)


# ---- the end of a lease ----

def ends_the_process_of_blocked_work(lab, prefix=()):
    lab.grant({"work": "block"})
    lab.start(prefix=prefix, lease_ms=SHORT_LEASE_MS)
    eventually("the start", lab.events)
    lab.status = 503
    lab.exits(1)
    assert "jobs/0: the work has not returned, and its lease is ending" in lab.log()


situation()(ends_the_process_of_blocked_work)


@situation("slow", "namespace")
def ends_a_containers_first_process(lab):
    ends_the_process_of_blocked_work(lab, ["unshare", "--map-root-user", "--pid", "--kill-child"])


@situation("slow")
def ends_the_process_if_an_unlisted_shard_does_not_stop(lab):
    lab.grant({"work": "stubborn"})
    lab.start(lease_ms=SHORT_LEASE_MS)
    lab.has_printed("start 7 0")
    lab.unlist()
    lab.exits(1)


@situation("slow", "python")
def ends_the_process_and_its_child_after_an_interrupted_handover(lab):
    lab.grant({"work": "stubborn"})
    lab.start("child", lease_ms=SHORT_LEASE_MS)
    eventually("the start", lambda: "start 7 0" in lab.events())
    status = pathlib.Path("/proc", lab.events()[0].split()[1], "status")
    lab.worker.terminate()
    eventually("the handover", lambda: lab.heartbeats[-1].get("leaving"))
    lab.worker.terminate()
    eventually("the stop", lambda: "stop 7" in lab.events())
    lab.status = 503
    lab.exits(1)
    assert "jobs/0: the work has not returned, and its lease is ending" in lab.log()

    def has_child_ended():
        try:
            return "zombie" in status.read_text()
        except OSError:
            return True

    eventually("the child's end", has_child_ended)


@situation("slow")
def keeps_the_process_during_a_slow_handover(lab):
    lab.grant({"work": "stubborn"})
    lab.start(lease_ms=SHORT_LEASE_MS)
    lab.has_printed("start 7 0")
    lab.grant({"work": "stubborn"}, release=True)
    lab.survives_a_lease()
    assert not lab.settle().get("released")
    lab.open_gate()
    lab.reports("released", token=7)


@situation("slow", work_that_has_stopped=("", {}, False), a_warmup=("warm", {"warm": "stubborn"}, False),
           write_without_lease=("", {"work": "stubborn"}, True), the_option=("outlive", {"work": "stubborn"}, False))
def keeps_the_process_in_an_outage_with(lab, kind):
    options, labels, needs_no_lease = kind
    lab.grant(labels, write_without_lease=needs_no_lease)
    lab.start(options, lease_ms=SHORT_LEASE_MS)
    eventually("the start", lab.events)
    lab.status = 503
    lab.survives_a_lease()
    assert ("stop 7" in lab.events()) == (options != "warm" and not needs_no_lease)


# ---- busy workers ----

@situation("slow", "node")
def keeps_its_shard_while_each_turn_takes_a_third_of_the_lease(lab):
    lab.grant({"work": "busy"}, state="running")
    lab.start(heartbeat_ms=1000, lease_ms=9000)
    eventually("six heartbeats", lambda: len(lab.heartbeats) > 5 or lab.worker.poll(), seconds=40)
    assert lab.events() == ["start 7 0"] and lab.worker.poll() is None


@situation("slow")
def reports_its_load(lab):
    lab.grant()
    lab.start(heartbeat_ms=1000)
    eventually("a report", lambda: lab.loads, seconds=40)
    stats = {"jobs_per_s": 1.5}
    assert lab.loads[0] == {"partitions": [{"topic": "jobs", "topic_id": "t1", "partition": 0, "stats": stats}],
                            "stats": stats}


if __name__ == "__main__":
    table.main(Lab)
