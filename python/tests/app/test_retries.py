"""Tests that a retry repeats no finished work, and of the retention that it relies on."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing

import pytest
from test_app import eventually
from test_workflows import Mode, echo, failure

import pinfold
from pinfold import testing

both_modes = pytest.mark.parametrize("running", [pinfold.App.worker, testing.eager])


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    with closing(pinfold.App("/retries", hosts)) as app:
        yield app


def wait_until_deleted(app: pinfold.App, job: pinfold.Job[object]) -> None:
    eventually(lambda: all(info.id != job.id for info in app.jobs()))


@both_modes
def test_retrying_every_failed_job_runs_only_the_failed_parts(
    app: pinfold.App, running: Mode
) -> None:
    runs: Counter[object] = Counter()

    @app.task(max_attempts=1)
    def pay(number: int) -> int:
        runs[number] += 1
        assert number < 2 or runs[number] > 1
        return number

    @app.task
    def total(amounts: list[int]) -> int:
        return sum(amounts)

    @app.task
    def payroll() -> int:
        runs["payroll"] += 1
        return total.submit([job.output for job in pay.submit_many([(1,), (2,), (3,)])]).output

    with running(app):
        job = payroll.submit()
        eventually(lambda: len(app.jobs(state="failed")) == 4)
        failed = app.jobs(state="failed")
        assert job.retry()
        assert not any(app.job(info.id).retry() for info in failed)
        assert job.result(timeout=60) == 6
    assert runs == {"payroll": 1, 1: 1, 2: 2, 3: 2}


@both_modes
def test_retry_obeys_keys_and_cancellations(app: pinfold.App, running: Mode) -> None:
    task = app.task(echo)
    keyed = task.options(key="import", key_until="finished")
    with running(app):
        app.pause()
        first = keyed.submit(1)
        dependent = task.submit(first.output)
        first.cancel()
        failure(dependent)
        assert not dependent.retry()
        second = keyed.submit(2)
        assert not first.retry()
        second.cancel()
        assert first.retry()
        assert keyed.submit(3).id == first.id
        app.resume()
        assert dependent.result(timeout=60) == 1


@both_modes
def test_after_needs_no_result_but_a_success(app: pinfold.App, running: Mode) -> None:
    task = app.task(echo)
    with running(app):
        done = task.submit(1)
        done.result(timeout=60)
        done.forget()
        assert task.options(after=[done]).submit(2).result(timeout=60) == 2
        app.pause()
        cancelled = task.submit(3)
        cancelled.cancel()
        cancelled.forget()
        with pytest.raises(pinfold.InvalidArgumentError, match="does not exist"):
            task.options(after=[cancelled]).submit(4)


def test_failed_job_keeps_inputs_that_are_otherwise_not_kept(app: pinfold.App) -> None:
    is_broken = True

    @app.task(max_attempts=1)
    def store(value: int) -> int:
        assert not is_broken
        return value

    brief = app.task(echo, keep_result=False)
    first = brief.submit(1)
    job = store.submit(first.output)
    with app.worker():
        failure(job)
        wait_until_deleted(app, brief.submit(2))
        is_broken = False
        assert job.retry()
        assert job.result(timeout=60) == 1
        wait_until_deleted(app, first)


def test_retried_job_waits_for_its_cancelled_handler(app: pinfold.App) -> None:
    events, may_return = [], threading.Event()

    @app.task
    def rebuild() -> None:
        events.append("start")
        may_return.wait(60)
        events.append("end")

    with app.worker(), app.worker():
        job = rebuild.submit()
        eventually(lambda: events)
        assert job.cancel()
        assert job.retry()
        eventually(lambda: len(events) > 1 or "cancelled handler" in job.status().waits_for)
        may_return.set()
        job.result(timeout=60)
    assert events == ["start", "end", "start", "end"]


def test_submitter_is_warned_of_a_shorter_retention(
    hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    web = pinfold.App("/retries", hosts, keep_results=None, keep_failed=30)
    workers = pinfold.App("/retries", hosts, keep_results=60, keep_failed=60)
    workers.task(echo)
    with closing(web), closing(workers):
        web.task(echo).submit(1)
        with workers.worker():
            eventually(lambda: "set keep_results" in caplog.text)
    assert "set keep_failed" not in caplog.text
