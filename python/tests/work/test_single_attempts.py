"""Tests that no kind of worker starts a job with one attempt again after a stop."""

from __future__ import annotations

import asyncio
import threading
from contextlib import closing
from pathlib import Path

import pytest
from supervised import PATIENCE, failure, submitter, supervise

import pinfold

SOURCE = """
import asyncio, os, pinfold
app = pinfold.App("/hazards")

@app.task
async def stop(reaction: str) -> None:
    os.write(1, b"started\\n")
    try:
        await asyncio.Event().wait()
    except asyncio.CancelledError:
        if reaction == "give back":
            raise pinfold.GiveBack from None
        if reaction == "raise":
            raise
"""
STATES = {"return": "failed", "raise": "failed", "give back": "waiting"}
"""The state of a job after each reaction of its handler to a stop."""


@pytest.mark.parametrize("shares", [False, True])
def test_supervisor_returns_only_a_job_that_is_given_back(
    hosts: str, tmp_path: Path, shares: bool
) -> None:
    (tmp_path / "tasks.py").write_text(SOURCE)
    options = ["-p1", "-c3"] if shares else ["-p3"]
    with supervise(tmp_path, hosts, *options, "--grace=0s") as supervisor, submitter(hosts) as app:
        task = app.remote("stop", max_attempts=1, share_last_attempt=shares)
        jobs = {reaction: task.submit(reaction) for reaction in STATES}
        supervisor.wait_for("started\n", len(jobs))
        assert supervisor.stop() == 0
        assert {reaction: job.info().state for reaction, job in jobs.items()} == STATES
        assert "--grace" in failure(jobs["return"])
        assert supervisor.find(f"{jobs['return'].id} failed in")


def test_inherited_single_attempt_has_a_process_to_itself(hosts: str, tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(SOURCE.replace("@app.task", "@app.task(max_attempts=1)"))
    options = ["-p1", "-c3", "--grace=0s"]
    with supervise(tmp_path, hosts, *options) as supervisor, submitter(hosts) as app:
        jobs = app.remote("stop").submit_many([("raise",)] * 3)
        supervisor.wait_for("started\n", 1)
        assert supervisor.stop() == 0
        assert sorted(job.info().state for job in jobs) == ["failed", "waiting", "waiting"]


def test_worker_in_the_process_returns_only_a_job_that_is_given_back(hosts: str) -> None:
    started = threading.Semaphore(0)
    with closing(pinfold.App("/app", hosts)) as app:

        @app.task(max_attempts=1)
        async def stop(reaction: str) -> None:
            started.release()
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                if reaction == "give back":
                    raise pinfold.GiveBack from None
                if reaction == "raise":
                    raise

        jobs = {reaction: stop.submit(reaction) for reaction in STATES}
        with app.worker() as worker:
            assert all(started.acquire(timeout=PATIENCE) for _ in jobs)
            worker.stop(0)
        assert {reaction: job.info().state for reaction, job in jobs.items()} == STATES
        with pytest.raises(pinfold.JobFailedError, match="retry_on") as failed:
            jobs["return"].result(PATIENCE)
        assert failed.value.cause == "vanished"


def test_plain_worker_fails_only_a_single_attempt_that_has_begun(hosts: str) -> None:
    started, stopped = threading.Semaphore(0), threading.Event()

    def handler(_: pinfold.Assignment) -> None:
        started.release()
        stopped.wait(PATIENCE)

    with pinfold.Client(hosts) as client, pinfold.Master(client, "/app", max_attempts=1):
        queue = pinfold.TaskQueue(client, "/app")
        jobs = [queue.submit(b""), queue.submit(b"", max_attempts=2), queue.submit(b"")]
        with pinfold.Worker(client, "/app", handler=handler, capacity=2) as worker:
            assert all(started.acquire(timeout=PATIENCE) for _ in range(2))
            worker.stop()
        stopped.set()
        assert [queue.status(job).state for job in jobs] == ["dead", "waiting", "waiting"]
