#!/usr/bin/python3
"""A job runner whose state is in PostgreSQL. libpq's variables, such as PGHOST, select the database.

    veena topics create jobs --partitions 16 --stateless
    psql -f schema.sql
    veena worker --topic jobs -- ./runner.py
    ./runner.py submit TOPIC SHARD_COUNT ACCOUNT AMOUNT
"""
import os
import signal
import sys
import zlib
from typing import Any

import psycopg

IDLE_S = 0.2


def submit(db: psycopg.Connection[Any], topic: str, count: int, account: str, amount: int) -> None:
    shard = zlib.crc32(account.encode()) % count
    db.execute("INSERT INTO jobs (topic, shard, account, amount) VALUES (%s, %s, %s, %s)",
               (topic, shard, account, amount))


def run_next(db: psycopg.Connection[Any], topic: str, shard: int, token: int) -> bool:
    """Runs the shard's oldest job. It takes no lock on the job, because only the owner can commit a result."""
    job = db.execute("SELECT id, account, amount FROM jobs WHERE topic = %s AND shard = %s AND done_by IS NULL"
                     " ORDER BY id LIMIT 1", (topic, shard)).fetchone()
    if job is None:
        return False
    job_id, account, amount = job
    # Slow work belongs here, outside the transaction. It may run twice, but only one result is stored.
    with db.transaction():
        db.execute("SELECT fence(%s, %s, %s)", (topic, shard, token))
        # A restarted runner has the same token, and its predecessor's last commit may still have been in flight.
        if db.execute("UPDATE jobs SET done_by = %s, done_order = nextval('done_order')"
                      " WHERE id = %s AND done_by IS NULL", (token, job_id)).rowcount:
            db.execute("INSERT INTO accounts VALUES (%s, %s) ON CONFLICT (account)"
                       " DO UPDATE SET balance = accounts.balance + excluded.balance", (account, amount))
    return True


def serve(db: psycopg.Connection[Any], topic: str, shard: int, token: int) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})  # Finish the current job before stopping.
    # A runner that freezes inside a transaction would otherwise keep its successor waiting for the lock.
    db.execute("SET idle_in_transaction_session_timeout = '5s'")
    db.execute("SELECT fence(%s, %s, %s)", (topic, shard, token))  # Earlier owners can write nothing from now on.
    wait_s = 0.0
    while signal.sigtimedwait({signal.SIGTERM}, wait_s) is None:
        wait_s = 0 if run_next(db, topic, shard, token) else IDLE_S


def main(args: list[str]) -> None:
    is_submit = len(args) == 5 and args[0] == "submit" and args[2].isdigit() and int(args[2]) > 0
    if not is_submit and (args or "SHARD_TOKEN" not in os.environ):
        sys.exit(__doc__)
    try:
        with psycopg.connect(autocommit=True, connect_timeout=5) as db:
            if is_submit:
                submit(db, args[1], int(args[2]), args[3], int(args[4]))
            else:
                serve(db, os.environ["SHARD_TOPIC"], int(os.environ["SHARD_NUMBER"]), int(os.environ["SHARD_TOKEN"]))
    except (psycopg.Error, ValueError) as error:
        sys.exit(str(error).partition("\n")[0])  # `veena worker` restarts it if it still owns the shard.


if __name__ == "__main__":
    main(sys.argv[1:])
