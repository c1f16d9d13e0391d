"""A worker keeps its session when the server returns to a release that rejects parts of its heartbeats.

    rollback.py DIR CLIENT CODE    CODE is the error with which the mock server rejects them
"""
import json
import os
import signal
import subprocess
import sys

from mock import Handler, Mock
from situations import DRIVERS, HERE, VEENA, eventually

WORKERS = {
    # The command is ready until its first stop, so a restart never completes.
    "lua": [VEENA, "worker", "--topic", "jobs", "--ready-check", 'test ! -e "$DIR/stopped"', "--", "sh", "-c",
            """trap 'touch "$DIR/stopped"; exit' TERM; echo started; while :; do sleep 0.1; done"""],
    "go": [*DRIVERS["go"], "jobs", "reports-running"],
    "node": [*DRIVERS["node"], "jobs"],
    "python": [sys.executable, "-Buc",
               "import veena; veena.Worker('jobs', lambda _, run: (print('started'), run.sleep())).run()"],
}
SHARD = {"topic": "jobs", "topic_id": "1", "partition": 0, "count": 1, "token": 1, "release": False,
         "write_without_lease": False, "state": "running"}
RESPONSE = {"id": "w", "session": "1", "version": 1, "heartbeat_ms": 50, "lease_ms": 30000, "shards": [SHARD],
            "shards_digest": "1", "accepts_states": True, "accepts_restarting": True}


class WorkerHandler(Handler):
    def do_GET(self):
        self.respond_frozen()

    def do_POST(self):
        body, mock = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server
        code = mock.rejection
        if not code or not self.path.endswith("/heartbeat"):
            self.send(200, RESPONSE)
        elif "shards_digest" in body:  # No older release knows it, so CODE follows only if the worker persists.
            self.refuse(400, "unknown_field")
        elif is_too_new(body, code):
            self.refuse(412 if code == "held_back" else 400, code)
        else:
            mock.accepted.append(body)
            self.respond_frozen()
        mock.requests.append(body)


def is_too_new(body, code):
    if code == "bad_field":  # 0.5.0 knows the other states.
        return any(item["state"] == "restarting" for item in body.get("states", []))
    return "reports_states" in body or "states" in body


def runs_its_shard(bodies):
    """A worker reports only the states that differ from the response's. The digest shows that it has had one."""
    return any("shards_digest" in body and "states" not in body for body in bodies)


def main(directory, client, code):
    mock = Mock("a", "ready", "127.0.0.1", 0, None)
    mock.RequestHandlerClass, mock.rejection, mock.accepted = WorkerHandler, None, []
    env = {"VEENA_URL": mock.url, "PATH": os.environ["PATH"], "PYTHONPATH": HERE + "/../../contrib/python",
           "DIR": directory}
    with subprocess.Popen(WORKERS[client], env=env, stdout=subprocess.PIPE) as worker:
        try:
            assert worker.stdout.readline(), "the worker has ended"
            if code == "bad_field":
                eventually("the shard runs", lambda: runs_its_shard(mock.requests))
                worker.send_signal(signal.SIGUSR2)
            eventually("the new fields are in use", lambda: any(is_too_new(body, code) for body in mock.requests))
            mock.rejection = code
            eventually("a heartbeat without them", lambda: mock.accepted)
            if code == "bad_field":
                assert [item["state"] for item in mock.accepted[0]["states"]] == ["starting"], mock.accepted
        finally:
            worker.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
