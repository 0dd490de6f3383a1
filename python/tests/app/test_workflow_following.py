"""Tests listing and following a workflow, and finding the job that holds it up."""

from __future__ import annotations

import asyncio
import queue
import threading
from collections.abc import Iterator
from dataclasses import asdict
from typing import Any

import pytest
from job_fixtures import Mode, app, echo, running
from polling import wait_until

import pinfold
from pinfold import testing

__all__ = ["app", "running"]

PATIENCE = 30


def nonzero(counts: pinfold.WorkflowCounts) -> dict[str, int]:
    return {state: count for state, count in asdict(counts).items() if count}


def reach(values: Iterator[pinfold.WorkflowCounts], **expected: int) -> None:
    assert any(nonzero(counts) == expected for counts in values)


def test_jobs_of_a_workflow_are_listed(app: pinfold.App, running: Mode) -> None:
    absent, pages = app.remote("absent"), []

    @app.task(submit_once=True)
    def crawl() -> None:
        absent.submit_many([(number,) for number in range(3)])
        own = pinfold.current_task().id
        pages.append(app.jobs("waiting", workflow=own, limit=2))
        pages.append(app.jobs(task=absent, workflow=app.job(own), after=pages[0][-1].id))

    with running(app):
        absent.submit("stranger")
        job = crawl.submit()
        job.result()
        assert [[it.args for it in page] for page in pages] == [[(0,), (1,)], [(2,)]]
        assert [it.id for it in asyncio.run(app.jobs_async(workflow=job))] == [job.id]

        with pytest.raises(pinfold.NoNodeError, match="t-0000000099"):
            app.jobs(workflow="t-0000000099")
        with pytest.raises(ValueError, match="/other"):
            app.jobs(workflow=pinfold.App("/other").job(job.id))
        with pytest.raises(TypeError, match="a job or its ID"):
            app.jobs(workflow=7)  # type: ignore[arg-type]


def test_counts_follow_a_fan_out_to_its_end(app: pinfold.App) -> None:
    steps: queue.Queue[None] = queue.Queue()
    part = app.task(echo).options(keep_result=False)

    @app.task(submit_once=True)
    def crawl() -> Any:
        steps.get()
        parts = part.submit_many([(1,), (2,)])
        steps.get()
        return part.submit([it.output for it in parts]).output

    part.pause()
    job = crawl.submit()
    values = job.watch_workflow(PATIENCE)
    assert nonzero(next(values)) == {"waiting": 1}
    with app.worker():
        reach(values, running=1)
        steps.put(None)
        reach(values, running=1, waiting=2)
        steps.put(None)
        reach(values, blocked=2, waiting=2)
        part.resume()
        assert nonzero(list(values)[-1]) == {"done": 4}


@pytest.mark.extended
async def test_deleted_result_stays_counted_and_a_delay_ends(app: pinfold.App) -> None:
    done, discarded = app.task(echo).submit(1), app.remote("absent").submit()
    with app.worker():
        done.result()
    delayed = app.remote("absent").options(delay=1).submit()
    job = app.remote("absent").options(after=[done, discarded, delayed]).submit()
    assert done.forget()

    seen = []
    async for counts in job.watch_workflow_async(PATIENCE):
        seen.append(nonzero(counts))
        if seen[-1] == {"done": 1, "waiting": 2, "blocked": 1}:
            assert discarded.cancel()
            assert discarded.forget()
        elif seen[-1] == {"done": 1, "waiting": 1, "blocked": 1}:
            job.cancel()
    assert seen[-1] == {"done": 1, "waiting": 1, "cancelled": 1}


@pytest.mark.extended
def test_loop_ends_with_an_error_if_the_job_is_missing_or_late(app: pinfold.App) -> None:
    job = app.remote("absent").submit()
    with pytest.raises(pinfold.NoNodeError, match="t-0000000099"):
        next(app.job("t-0000000099").watch_workflow())
    with pytest.raises(pinfold.CallTimeoutError):
        list(job.watch_workflow(0.3))

    values = job.watch_workflow(PATIENCE)
    next(values)
    app.remote("absent").purge("waiting")
    with pytest.raises(pinfold.NoNodeError, match=job.id):
        next(values)


def test_loop_in_a_test_mode_does_not_wait(app: pinfold.App) -> None:
    with testing.eager(app):
        assert [it.done for it in app.task(echo).submit(1).watch_workflow()] == [1]
        stuck = app.remote("absent").submit()
        values = app.remote("last").submit(stuck.output).watch_workflow()
        assert nonzero(next(values)) == {"waiting": 1, "blocked": 1}
        with pytest.raises(pinfold.CallTimeoutError, match=f"held up by {stuck.id} of task absent"):
            next(values)


@pytest.mark.extended
def test_timeout_names_the_job_that_holds_the_workflow_up(app: pinfold.App) -> None:
    may_end, absent = threading.Event(), app.remote("absent")

    @app.task
    def hang(secret: str) -> None:
        may_end.wait()

    def message() -> str:
        with pytest.raises(pinfold.CallTimeoutError) as raised:
            job.result(0.01)
        return str(raised.value)

    first = hang.submit("hunter2")
    job = absent.submit(absent.submit(first.output).output)
    start = f"it is held up by {first.id} of task hang, which "
    wait_until(lambda: f"{start}is waiting: no worker is registered" in message())
    with app.worker():
        wait_until(lambda: f"{start}has run for " in message())
        assert "hunter2" not in message()
        may_end.set()


def test_fixture_returns_the_worker(app: pinfold.App, pinfold_worker: Any) -> None:
    app.task(echo)
    assert isinstance(pinfold_worker(app), pinfold.LocalWorker)
