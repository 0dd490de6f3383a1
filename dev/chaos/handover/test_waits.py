"""Tests what the waits and holds of a child are promised when `pinfold work` kills it.

``NODE_MODULES`` must name a directory that has the Node package, ``C_PREFIX`` the prefix of the C
library, and ``RUST_LEDGER`` the program that is built from ledger.rs.
"""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from support import PATIENCE, WORK, kill, wait_until

import pinfold

COMPILERS = {
    ".c": [os.environ.get("CC", "cc"), "-std=c11"],
    ".cpp": [os.environ.get("CXX", "c++"), "-std=c++17"],
}


class Scene:
    """A server, a queue, and workers that share a directory."""

    def __init__(self, directory: Path, resources: ExitStack) -> None:
        self._directory, self._resources = directory, resources
        self.server = resources.enter_context(pinfold.Server())
        self.app = resources.enter_context(closing(pinfold.App("/waits", self.server.address)))
        client = resources.enter_context(pinfold.Client(self.server.address))
        self.ledger = pinfold.Lock(client, "/ledger")
        (directory / "node_modules").symlink_to(os.environ["NODE_MODULES"])
        (directory / "notes").touch()

    def start_worker(self, source: str) -> subprocess.Popen[bytes]:
        variables = {"PINFOLD_HOSTS": self.server.address, "PINFOLD_PYTHON": sys.executable}
        worker = subprocess.Popen(
            [*WORK, *self._prepare(Path(__file__).with_name(source))],
            cwd=self._directory,
            env=os.environ | variables,
            start_new_session=True,
        )
        self._resources.callback(kill, worker)
        return worker

    def _prepare(self, source: Path) -> list[str]:
        """Copies or compiles an App, and returns the arguments that make a worker run it."""
        if source.suffix == ".rs":
            return ["--exec", os.environ["RUST_LEDGER"]]
        if source.suffix not in COMPILERS:
            shutil.copy(source, self._directory)
            return [source.name]

        prefix, program = os.environ["C_PREFIX"], str(self._directory / source.stem)
        library = [f"-I{prefix}/include", f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib"]
        compiler = [*COMPILERS[source.suffix], str(source), "-o", program]
        subprocess.run([*compiler, *library, "-lpinfold", "-lpthread"], check=True)
        return ["--exec", program]

    def notes(self, event: str) -> list[int]:
        lines = [line.split() for line in (self._directory / "notes").read_text().splitlines()]
        return [int(value) for name, value in lines if name == event]

    def stall(self) -> pinfold.Job[Any]:
        """Starts a job that gets its child killed, and keeps the child from answering."""
        earlier = len(self.notes("session"))
        job = self.app.remote("stall", time_limit=2).submit()

        # On a loaded machine, the attempt can time out before it has begun to wait.
        wait_until(lambda: len(self.notes("session")) > earlier or has_ended(job), "the waits")
        for session in self.notes("session")[earlier:]:
            self.server.pause_link(session)
        return job


def has_ended(job: pinfold.Job[Any]) -> bool:
    return job.info().state in ("done", "failed")


def wait_for_end(job: pinfold.Job[Any]) -> pinfold.JobInfo:
    wait_until(lambda: has_ended(job), f"the end of {job.id}")
    return job.info()


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    with ExitStack() as resources:
        yield Scene(tmp_path, resources)


def quick(value: object) -> Any:
    return pytest.param(value, marks=pytest.mark.quick)


def extended(value: object) -> Any:
    return pytest.param(value, marks=pytest.mark.extended)


@pytest.mark.parametrize(
    "source",
    [quick("ledger.py"), extended("ledger.mjs"), extended("ledger.c"), "ledger.cpp", "ledger.rs"],
)
def test_steady_jobs_finish_after_a_slow_holder(scene: Scene, source: str) -> None:
    scene.start_worker(source)
    append = scene.app.remote("append", time_limit=1, max_attempts=1)
    with scene.ledger.hold():
        assert wait_for_end(append.submit()).cause == "deadline"

    # If killed waiters kept their places, each job would time out behind the one before it.
    wait_until(lambda: wait_for_end(append.submit()).state == "done", "a job that gets the lock")


@pytest.mark.quick
def test_hung_holder_keeps_its_lock_through_the_kill(scene: Scene) -> None:
    scene.start_worker("deadlocks.mjs")
    job = scene.app.remote("hang", time_limit=2, max_attempts=1).submit()

    # The outcome is recorded after the child's death.
    assert wait_for_end(job).cause == "deadline"
    assert [participant.holds for participant in scene.ledger.participants()][:1] == [True]


@pytest.mark.parametrize("delay_ms", [0, quick(40)])
def test_job_that_returns_during_the_notice_runs_once(scene: Scene, delay_ms: int) -> None:
    scene.start_worker("deadlocks.mjs")
    scene.server.delay_link(delay_ms)
    numbers = itertools.count()

    def has_returned_before_the_kill() -> bool:
        number = next(numbers)
        stalled = scene.stall()
        scene.app.remote("neighbour").submit(number).result(timeout=PATIENCE)
        stalled.result(timeout=PATIENCE)
        return number in scene.notes("returned")

    # On a loaded machine, the kill can come first. The job then has to run again.
    wait_until(has_returned_before_the_kill, "a job that returns during a notice")
    [number] = scene.notes("returned")
    assert scene.notes("neighbour").count(number) == 1


def test_outage_ends_a_notice_before_the_retry_starts(scene: Scene) -> None:
    first = scene.start_worker("deadlocks.mjs")
    job = scene.stall()

    # A frozen supervisor loses its session, and cannot end the notice at its time limit. On a
    # loaded machine, the notice can pass unseen.
    wait_until(lambda: bool(scene.notes("notice")) or has_ended(job), "the notice")
    os.killpg(first.pid, signal.SIGSTOP)
    scene.start_worker("deadlocks.mjs")

    job.result(timeout=PATIENCE)
    with pytest.raises(ProcessLookupError):
        os.kill(scene.notes("stall")[0], 0)
