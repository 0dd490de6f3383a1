"""Tests of ``task_defaults``, ``retry_on`` and unlimited attempts."""

from __future__ import annotations

import builtins
import math
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from job_fixtures import Mode, echo, failure

import pinfold
from pinfold import testing

both_modes = pytest.mark.parametrize("running", [pinfold.App.worker, testing.eager])
Group: Any = getattr(builtins, "ExceptionGroup", None)


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    with closing(pinfold.App("/policy", hosts, task_defaults={"initial_backoff": 0})) as app:
        yield app


def outcome(job: pinfold.Job[Any]) -> tuple[int, str]:
    error_type = failure(job).error_type
    return job.info().attempts, error_type


@pytest.mark.parametrize(
    ("defaults", "message"),
    [
        ({"timeout": 1}, "task_defaults has no option 'timeout'"),
        ({"name": "x"}, "task_defaults has no option 'name'"),
        ({"max_attempts": 0}, "task_defaults: max_attempts is 0"),
        ({"max_attempts": -math.inf}, "or math.inf for no limit, not -inf"),
        ({"submit_timeout": 0}, "task_defaults: submit_timeout must be positive"),
        ({"retry_on": "OSError"}, "task_defaults: retry_on must be exception classes"),
        ({"retry_on": (OSError, int)}, "not <class 'int'>"),
        ([("priority", 1)], "task_defaults must be a dict"),
    ],
)
def test_invalid_defaults_are_rejected_by_the_app(defaults: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        pinfold.App("/policy", task_defaults=defaults)


def test_defaults_reach_a_remote_on_failure_task() -> None:
    app = pinfold.App("/policy", task_defaults={"metadata": {"team": "shop"}})
    with testing.recording(app) as jobs:
        app.task(echo, on_failure="alert", metadata=None).submit(1).cancel()
    assert [job.metadata for job in jobs] == [{}, {"team": "shop"}]


@both_modes
@pytest.mark.parametrize("is_async", [False, True])
def test_only_listed_exceptions_are_retried(
    app: pinfold.App, running: Mode, is_async: bool
) -> None:
    cases: list[tuple[BaseException, int, str]] = [
        (ConnectionResetError(), 3, "ConnectionResetError"),
        (KeyError(), 1, "KeyError"),
        (SystemExit(), 1, "SystemExit"),
        (pinfold.Retry(0), 3, "Retry"),
        (pinfold.Fatal(), 1, "Fatal"),
    ]
    if Group:
        cases += [
            (Group("", [ConnectionError(), Group("", [pinfold.GiveBack()])]), 3, "ExceptionGroup"),
            (Group("", [ConnectionError(), Group("", [KeyError()])]), 1, "KeyError"),
            (Group("", [pinfold.Retry(0), KeyError()]), 1, "KeyError"),
        ]

    def fail(index: int) -> None:
        raise cases[index][0]

    async def fail_async(index: int) -> None:
        fail(index)

    task = app.task(fail_async if is_async else fail, retry_on=(ConnectionError,))
    with running(app):
        jobs = task.options(priority=1).submit_many([(it,) for it in range(len(cases))])
        assert [outcome(job) for job in jobs] == [case[1:] for case in cases]


@both_modes
def test_retry_on_function_judges_the_exception_of_the_middleware(
    app: pinfold.App, running: Mode, caplog: pytest.LogCaptureFixture
) -> None:
    @app.middleware
    def translate(_task: pinfold.RunningTask) -> Iterator[None]:
        try:
            yield
        except KeyError as error:
            raise OSError(error.args[0], "") from error

    @app.task(retry_on=lambda error: error.errno >= 500)
    def call(status: int) -> None:
        raise KeyError(status) if status else ValueError()

    with running(app):
        found = [outcome(call.submit(status)) for status in (503, 404, 0)]
    assert found == [(3, "OSError"), (1, "OSError"), (1, "ValueError")]
    assert "the retry_on function failed" in caplog.text


def test_time_limit_and_give_back_ignore_retry_on(app: pinfold.App) -> None:
    attempts = []

    @app.task(retry_on=(), time_limit=0.5, max_attempts=10)
    def slow() -> None:
        task = pinfold.current_task()
        attempts.append(task.attempt)
        if len(attempts) == 1:
            raise pinfold.GiveBack
        if task.attempt == 1 and task.wait_cancelled(60):
            raise KeyError

    with app.worker():
        slow.submit().result(timeout=60)
    assert attempts[:3] == [1, 1, 2]


def test_retry_on_is_rejected_where_it_cannot_apply(app: pinfold.App) -> None:
    options: Any = {"retry_on": OSError}
    with pytest.raises(TypeError, match="set it where the task is defined"):
        app.task(echo).options(**options)
    with pytest.raises(TypeError, match="set it where the task is defined"):
        app.remote("other", **options)


def test_eager_mode_leaves_an_endless_job_waiting(app: pinfold.App) -> None:
    with testing.eager(app):
        job = app.task(lambda: 1 / 0, name="fail", max_attempts=math.inf).submit()
        with pytest.raises(pinfold.CallTimeoutError, match="at most 100 attempts"):
            job.result()
