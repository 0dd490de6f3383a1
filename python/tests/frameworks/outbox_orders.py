"""A producer, a relay or a worker for `test_outbox_faults.py`. `outbox_orders.mjs` does the same.

The process kills itself when it reaches the step `KILL_AT`. A producer only does so from the
transaction `KILL_FROM` on.
"""

from __future__ import annotations

import itertools
import os
import random
import signal
import sys
import threading
import time
from typing import Any

import psycopg

import pinfold

ROLE = os.environ["ROLE"]
app = pinfold.App(os.environ["QUEUE"], session_timeout_ms=2000)
is_armed = ROLE == "relay"


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def reach(step: str) -> None:
    if is_armed and step == os.environ.get("KILL_AT"):
        say(f"killed {step}")
        os.kill(os.getpid(), signal.SIGKILL)


class MortalCursor(psycopg.Cursor[Any]):
    """Finds the steps of a relay in its statements, each of which commits by itself."""

    def execute(self, query: Any, params: Any = None, **options: Any) -> Any:
        is_deletion = query.startswith("DELETE")
        if is_deletion:
            reach("before deleting")
        super().execute(query, params, **options)
        if is_deletion:
            reach("after deleting")
        elif "payload" in query and "error" not in query and self.rowcount:
            reach("after reading")
            threading.Timer(random.uniform(0, 0.005), reach, ["while storing"]).start()
        return self


def ship(order: str) -> None:
    say(f"ran {order} {pinfold.current_task().id}")


if ROLE != "worker":
    app.outbox(lambda: psycopg.connect(autocommit=True, cursor_factory=MortalCursor))
# A relay runs no jobs, so that its death delays none.
app.task(ship, name="unused" if ROLE == "relay" else "ship")


def place(connection: psycopg.Connection[Any], order: str, number: int) -> None:
    connection.execute("INSERT INTO outbox_orders VALUES (%s)", [order])
    reach("after ordering")
    options: Any = {"keep_result": False} if number % 3 == 0 else {}
    app.remote("ship", **options).submit_in(connection, order)
    reach("after submitting")


def transact(connection: psycopg.Connection[Any], number: int) -> None:
    order = f"python-{number}"
    with connection.transaction(force_rollback=number % 10 == 0):
        if number % 10 == 1:
            with connection.transaction():
                place(connection, order, number)
        else:
            place(connection, order, number)
        if number % 10 == 2:
            with connection.transaction(force_rollback=True):
                place(connection, f"{order}-undone", number)
    reach("after committing")


def produce(first: int) -> None:
    global is_armed
    connection = None
    for number in itertools.count(first):
        is_armed = number >= int(os.environ.get("KILL_FROM", "0"))
        say(f"began {number}")
        started = time.monotonic()
        try:
            connection = connection or psycopg.connect(autocommit=True)
            transact(connection, number)
            say(f"succeeded {time.monotonic() - started}")
        except psycopg.OperationalError as error:
            say(f"failed {error!r}")
            connection = None
            time.sleep(0.2)
        # Leave time for the step to be reached, or for an outage to pass.
        if is_armed:
            time.sleep(0.02)


if __name__ == "__main__":
    if ROLE == "producer":
        produce(int(sys.argv[1]))
    else:
        app.work()
