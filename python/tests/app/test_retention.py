"""Tests of the options that limit an application's finished jobs."""

from __future__ import annotations

import math
from typing import Any

import pytest
from test_app import eventually

import pinfold


def echo(value: int) -> int:
    if value < 0:
        raise ValueError("negative")
    return value


def test_results_are_limited_by_count_and_failed_jobs_by_time(hosts: str) -> None:
    app = pinfold.App("/counted", hosts, keep_results=None, keep_failed=0.05, max_results=2)
    task = app.task(echo, max_attempts=1)
    with app.worker():
        failed, jobs = task.submit(-1), []
        for value in range(3):
            jobs.append(task.submit(value))
            assert jobs[-1].result() == value
        with pinfold.Client(hosts) as client:
            queue = pinfold.TaskQueue(client, app.root)
            eventually(lambda: queue.status(failed.id) is None and queue.status(jobs[0].id) is None)
        assert [job.result() for job in jobs[1:]] == [1, 2]
    app.close()


def test_task_overrides_the_retention_of_its_application(hosts: str) -> None:
    for keep_results, gone, kept in [(None, False, None), (0.001, None, math.inf)]:
        app = pinfold.App(f"/kept-{keep_results}", hosts, keep_results=keep_results)
        task = app.task(echo)
        with app.worker(), pinfold.Client(hosts) as client:
            lasting = task.options(keep_result=kept).submit(1)
            assert lasting.result() == 1
            brief = task.options(keep_result=gone).submit(2)
            queue = pinfold.TaskQueue(client, app.root)
            eventually(lambda: queue.status(brief.id) is None)  # noqa: B023
            assert lasting.result() == 1
        app.close()


@pytest.mark.parametrize(
    "options",
    [{"max_results": 0}, {"max_results": 1.5}, {"keep_failed": 0}, {"keep_failed": "1d"}],
)
def test_invalid_limit_names_its_option(options: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError), match=next(iter(options))):
        pinfold.App("/shop", **options)


@pytest.mark.parametrize("value", [True, -1, math.nan])
def test_invalid_retention_of_a_task_is_rejected(value: Any) -> None:
    with pytest.raises((TypeError, ValueError), match="task echo: keep_result"):
        pinfold.App("/shop").task(echo, keep_result=value)
