"""Keeps large arguments and results in a shared directory, and only their names in the jobs."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from uuid import UUID, uuid4

import pinfold

DIRECTORY = Path(os.environ["PAYLOAD_DIR"])


@dataclass
class Payload:
    read: Callable[[], bytes]


def store(payload: Payload) -> str:
    name = str(uuid4())
    with (DIRECTORY / name).open("wb") as file:
        file.write(payload.read())
        file.flush()
        os.fsync(file.fileno())
    return name


def find(name: str) -> Payload:
    return Payload((DIRECTORY / str(UUID(name))).read_bytes)  # UUID rejects other paths


app = pinfold.App("/scans", serializer={Payload: (store, find)}, keep_failed=timedelta(days=14))


@app.task
def shout(text: Payload) -> Payload:
    return Payload(text.read().upper)


def earliest_submit() -> datetime:
    earliest, after = pinfold.current_task().submitted_at, None
    while page := app.jobs(after=after, limit=1000):
        earliest = min(earliest, *(job.submitted_at or earliest for job in page))
        after = page[-1].id
    return earliest


@app.task
def sweep() -> None:
    cutoff = earliest_submit() - timedelta(days=1)
    for file in DIRECTORY.iterdir():
        if file.stat().st_mtime < cutoff.timestamp():
            file.unlink()


sweep.schedule(cron="0 3 * * *", skip_overlap=True)
