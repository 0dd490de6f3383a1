"""Tests what a job is promised while it waits for a busy event loop.

Each cell of the table crosses a host, a loop, a kind of job and an event. It is judged only by the
notes of the handlers and the attempt counts:

- A job whose handler has not been called uses no attempt, and gets no other job interrupted.
- A job starts when the loop yields, or moves to a free worker.
- An attempt starts once.
- No job starts after a stop.

``NODE_MODULES`` must name a directory that has the Node package.
"""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from support import PATIENCE, WORK, kill, wait_until

import pinfold

HOSTS = {
    "python_child": [*WORK, "worker:app"],
    "node_child": [*WORK, "worker.mjs"],
    "python_app": [sys.executable, "worker.py"],
    "node_app": ["node", "worker.mjs", "work"],
}
LOOPS = ["backlog", "steps"]
KINDS: dict[str, dict[str, Any]] = {
    "ordinary": {"time_limit": 15},
    "offer": {"time_limit": 10},
    "single": {"max_attempts": 1, "share_last_attempt": True},
}
EVENTS = ["none", "join", "sigterm", "sigkill"]

# The other cells run only with `--all`.
LEVELS = {
    "python_child-backlog-ordinary-none": pytest.mark.extended,
    "python_child-backlog-single-sigterm": pytest.mark.extended,
    "python_child-steps-ordinary-none": pytest.mark.quick,
    "node_child-steps-offer-none": pytest.mark.extended,
    "node_child-steps-offer-sigterm": pytest.mark.quick,
    "python_app-backlog-ordinary-join": pytest.mark.quick,
    "python_app-backlog-offer-sigterm": pytest.mark.extended,
    "node_app-backlog-ordinary-sigterm": pytest.mark.extended,
}

# The backlog takes longer than the time limits, and a step longer than a job's first deadline.
BACKLOG_JOBS, BACKLOG_SECONDS = 45, 0.5
JOBS_BESIDE_STEPS, STEP_SECONDS = 20, 1.2


class Note(NamedTuple):
    number: int
    worker: str


class Cell:
    """A queue, and workers of one host that share a directory."""

    def __init__(self, directory: Path, hosts: str, host: str, resources: ExitStack) -> None:
        self.directory, self._hosts, self._host = directory, hosts, host
        self._resources = resources
        self.app = resources.enter_context(closing(pinfold.App("/handover", hosts)))
        for name in ("worker.py", "worker.mjs"):
            shutil.copy(Path(__file__).with_name(name), directory)
        (directory / "node_modules").symlink_to(os.environ["NODE_MODULES"])
        (directory / "notes").touch()

    def start_worker(self, name: str) -> subprocess.Popen[bytes]:
        variables = {"PINFOLD_HOSTS": self._hosts, "PINFOLD_PYTHON": sys.executable, "WORKER": name}
        worker = subprocess.Popen(
            HOSTS[self._host],
            cwd=self.directory,
            env=os.environ | variables,
            start_new_session=True,
        )
        self._resources.callback(kill, worker)
        return worker

    def notes(self, event: str) -> list[Note]:
        lines = [line.split() for line in (self.directory / "notes").read_text().splitlines()]
        return [Note(int(line[1]), line[2]) for line in lines if line[0] == event]

    def wait_for_notes(self, event: str, count: int) -> None:
        wait_until(lambda: len(self.notes(event)) >= count, f"{count} notes of {event!r}")

    @contextmanager
    def hold_loop(self) -> Iterator[None]:
        """Keeps a handler blocking, so that no call is under way during the block."""
        (self.directory / "hold").touch()
        self.wait_for_notes("held", 1)
        yield
        (self.directory / "hold").unlink()

    def submit(self, loop: str, kind: str) -> list[pinfold.Job[Any]]:
        """Keeps the first worker's loop busy, and submits the jobs that have to wait for it."""
        task = self.app.remote("job", **KINDS[kind])
        if loop == "steps":
            self.app.remote("export").submit(STEP_SECONDS)
            self.wait_for_notes("export", 1)
            return task.submit_many([(number, 0) for number in range(JOBS_BESIDE_STEPS)])

        jobs = task.submit_many([(number, BACKLOG_SECONDS) for number in range(BACKLOG_JOBS)])
        self.wait_for_notes("job", 2)
        return jobs

    def end_export(self) -> None:
        (self.directory / "enough").touch()

    def has_finished(self, jobs: int) -> bool:
        counts = self.app.counts()
        return counts.done + counts.failed >= jobs


def terminate(cell: Cell, worker: subprocess.Popen[bytes], loop: str) -> None:
    """Stops the only worker while its loop is blocked, and checks that it starts no more jobs."""
    if loop == "steps":
        # The loop has now received the jobs.
        cell.wait_for_notes("step", 1)
    with cell.hold_loop():
        started, steps = cell.notes("job"), len(cell.notes("step"))
        worker.terminate()
        # No event shows that every part of the worker has learned of the signal.
        time.sleep(1)

    if loop == "steps":
        cell.wait_for_notes("step", steps + 2)
    cell.end_export()
    assert worker.wait(PATIENCE) == 0
    assert cell.notes("job") == started, "jobs have started after the stop"


def cells() -> Iterator[Any]:
    for cell in itertools.product(HOSTS, LOOPS, KINDS, EVENTS):
        name = "-".join(cell)
        yield pytest.param(*cell, id=name, marks=LEVELS.get(name, ()))


@pytest.fixture
def cell(tmp_path: Path, host: str) -> Iterator[Cell]:
    with pinfold.Server() as server, ExitStack() as resources:
        yield Cell(tmp_path, server.address, host, resources)


@pytest.mark.parametrize(("host", "loop", "kind", "event"), list(cells()))
def test_waiting_costs_nothing(cell: Cell, loop: str, kind: str, event: str) -> None:
    first = cell.start_worker("first")
    jobs = cell.submit(loop, kind)

    interrupted: set[int] = set()
    if event == "sigterm":
        terminate(cell, first, loop)
    elif event == "sigkill":
        with cell.hold_loop():
            kill(first)
        cell.end_export()
        # The start of an offer is recorded before its call, so it counts even without one.
        called = {note.number for note in cell.notes("job")}
        interrupted = called if kind == "ordinary" else set(range(len(jobs)))
    if event != "none":
        cell.start_worker("second")

    if loop == "steps" and event != "sigkill":
        cell.wait_for_notes("job", len(jobs))
        cell.end_export()
    wait_until(lambda: cell.has_finished(len(jobs) + (loop == "steps")), "the end of the jobs")

    starts = Counter(note.number for note in cell.notes("job"))
    for number, job in enumerate(jobs):
        info = job.info()
        if number not in interrupted:
            assert (info.state, info.attempts, starts[number]) == ("done", 1, 1), info
        elif kind == "single":
            assert starts[number] <= 1, info
        else:
            assert info.state == "done", info
            assert starts[number] <= 2, info

    if loop == "steps" and event != "sigkill":
        assert len(cell.notes("export")) == 1, "the export has started again"
    if loop == "backlog" and event == "join":
        assert any(note.worker == "second" for note in cell.notes("job")), "no job has moved"
