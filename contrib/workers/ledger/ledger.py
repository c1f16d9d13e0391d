#!/usr/bin/env python3
"""One shard of a ledger, which shows a warm handover. It keeps a balance in memory, and its entries in SQLite.

    veena worker --topic ledger --warm './ledger.py warm ledger.db' --handover-wait 60s -- ./ledger.py run ledger.db

Under systemd or Kubernetes, raise the stop timeout above --handover-wait plus --grace, such as to 90 seconds.
"""
import json
import os
import random
import sqlite3
import sys
import time
from pathlib import Path

SCHEMA = """
CREATE TABLE IF NOT EXISTS tokens (shard INTEGER PRIMARY KEY, token INTEGER);
CREATE TABLE IF NOT EXISTS entries (id INTEGER PRIMARY KEY, shard INTEGER, amount INTEGER, balance INTEGER);
"""


def read_entries(db: sqlite3.Connection, shard: int, after_id: int, balance: int) -> tuple[int, int]:
    """Return the id of the shard's last entry, and the balance with the entries up to it."""
    for after_id, amount in db.execute(
            "SELECT id, amount FROM entries WHERE shard = ? AND id > ? ORDER BY id", (shard, after_id)):
        balance += amount
    return after_id, balance


def fence(db: sqlite3.Connection, shard: int, token: int) -> None:
    """Begin a transaction, or exit if a newer owner has used the shard."""
    accepted = db.execute("INSERT INTO tokens VALUES (?, ?) ON CONFLICT DO UPDATE SET token = excluded.token "
                          "WHERE token <= excluded.token", (shard, token)).rowcount
    if not accepted:
        sys.exit("the shard has a newer owner")


def run(db: sqlite3.Connection, shard: int, snapshot: Path) -> None:
    token = int(os.environ["SHARD_TOKEN"])
    last_id, balance = json.loads(snapshot.read_text())
    # The old owner has kept writing since the warm-up. Fence it first, and then read what it has added.
    with db:
        fence(db, shard, token)
    _, balance = read_entries(db, shard, last_id, balance)
    while True:
        amount = random.randint(1, 100)
        balance += amount
        with db:
            fence(db, shard, token)
            db.execute("INSERT INTO entries VALUES (NULL, ?, ?, ?)", (shard, amount, balance))
        time.sleep(0.1)


def main() -> None:
    if len(sys.argv) != 3 or sys.argv[1] not in ("warm", "run") or "SHARD_WARM_DIR" not in os.environ:
        sys.exit(__doc__)
    shard = int(os.environ["SHARD_NUMBER"])
    snapshot = Path(os.environ["SHARD_WARM_DIR"], "snapshot.json")
    db = sqlite3.connect(sys.argv[2], timeout=30)
    db.executescript(SCHEMA)
    if sys.argv[1] == "warm":  # This is the slow part. It has no token, so it only reads the entries.
        snapshot.write_text(json.dumps(read_entries(db, shard, 0, 0)))
    else:
        run(db, shard, snapshot)


if __name__ == "__main__":
    main()
