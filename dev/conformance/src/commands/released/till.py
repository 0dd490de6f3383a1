"""Finishes the App at /till of a stored archive. Arguments: the hosts and the path of till.db.

The task `book` is paused. One job books the output of a finished job, which is a `Refunded`.
The outbox has three rows, and the first two already have a job and a receipt.
"""

import sqlite3
import sys
import time
from contextlib import closing
from dataclasses import dataclass

import pinfold


@dataclass
class Paid:
    """An entry with the same fields as `Refunded`, so that only its label identifies it."""

    cents: int


@dataclass
class Refunded:
    """The class of the stored output."""

    cents: int


hosts, path = sys.argv[1:]
app = pinfold.App("/till", hosts, keep_results=None)
app.outbox(lambda: sqlite3.connect(path, timeout=60))
entries: list[Paid | Refunded] = []


@app.task(name="book")
def book(entry: Paid | Refunded) -> None:
    """Records the entry."""
    entries.append(entry)


with closing(app), closing(sqlite3.connect(path, timeout=60)) as database, app.worker():
    while database.execute("SELECT 1 FROM pinfold_outbox WHERE queue = '/till'").fetchall():
        time.sleep(0.05)
    assert not entries, f"a paused task ran: {entries}"
    jobs = [book.job(job.id) for job in app.jobs(task=book)]
    assert len(jobs) == 4, f"expected one job for each row and one for the output: {jobs}"
    book.resume()
    for job in jobs:
        job.result()
assert sorted(entry.cents for entry in entries) == [1, 2, 3, 5], entries
assert Refunded(5) in entries, entries
