"""Tests of the exception's type that a failed job reports."""

from __future__ import annotations

import dataclasses
import pickle
from collections.abc import Iterator
from queue import SimpleQueue

import pytest
from job_fixtures import Mode, echo, failure
from polling import wait_until

import pinfold
from pinfold import testing

# The reason "Page[int]: no" does not show where the name ends.
NAME = "Page[int]"


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/error-types", hosts)
    yield app
    app.close()


def fail(name: str, delay: int = 0) -> None:
    raise type(name, (pinfold.Retry,), {})(delay, "no")


@pytest.mark.parametrize("running", [pinfold.App.worker, testing.eager])
def test_type_reaches_dependents_and_on_failure(app: pinfold.App, running: Mode) -> None:
    alerts: SimpleQueue[pinfold.JobFailure] = SimpleQueue()

    @app.task
    def alert(failure: pinfold.JobFailure) -> None:
        alerts.put(failure)

    failing, task = app.task(fail, max_attempts=1), app.task(echo)
    with running(app):
        first = failing.submit(NAME)
        second = task.submit(first.output)
        third = task.options(on_failure=alert).submit(second.output)
        for job in (first, second, third):
            for record in (failure(job), job.info()):
                assert record.error_type == pickle.loads(pickle.dumps(record)).error_type == NAME
        assert alerts.get(timeout=60).error_type == NAME
        assert failure(failing.submit("é" * 200)).error_type == "é" * 127


def test_type_lasts_as_long_as_its_failure(app: pinfold.App) -> None:
    failing = app.task(fail)
    with app.worker():
        dead = failing.options(max_attempts=1).submit(NAME)
        delayed = failing.submit(NAME, delay=3600)
        failure(dead)
        wait_until(lambda: delayed.info().state == "delayed")
    assert dead.retry()
    assert dead.info().error_type == delayed.info().error_type == NAME
    assert delayed.cancel("Obsolete: yes")
    assert delayed.info().error_type == failure(delayed).error_type == ""


@pytest.mark.parametrize(("cause", "name"), [("failed", "KeyError"), ("cancelled", ""), (None, "")])
def test_record_without_a_type_takes_it_from_the_reason(cause: str, name: str) -> None:
    given = {"cause": cause, "reason": "input t-0000000001 failed: KeyError: 'a'"}
    error = pinfold.JobFailedError("failed")
    error.cause, error.reason = given.values()
    fields = {it.name for it in dataclasses.fields(pinfold.JobInfo)} - {"error_type"}
    info = pinfold.JobInfo(**dict.fromkeys(fields) | given)
    for record in (error, info, pinfold.JobFailure(id="t-2", name="a", attempts=1, **given)):
        assert record.error_type == pickle.loads(pickle.dumps(record)).error_type == name
        # An earlier release has pickled no such attribute.
        vars(record).pop("error_type", None)
        assert record.error_type == name
