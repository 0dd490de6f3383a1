"""Tests `submit_once`, outcomes, whole workflows and `on_failure`, on a server and eagerly."""

import asyncio
import dataclasses
import runpy
from fractions import Fraction
from typing import Any

import pydantic
import pytest
from job_fixtures import EXAMPLES, Mode, app, echo, failure, running
from polling import wait_until
from typing_extensions import TypedDict

import pinfold
from pinfold.testing import eager, recording

__all__ = ["app", "running"]


@dataclasses.dataclass
class Bill:
    customer: str


class Tags(pydantic.BaseModel):
    numbers: set[int]


def test_submit_once_ignores_the_order_of_a_set(app: pinfold.App) -> None:
    @app.task
    def index(tags: Tags, numbers: set[int]) -> None: ...

    @app.task(submit_once=True, initial_backoff=0.001)
    def parent() -> None:
        is_first = pinfold.current_task().attempt == 1
        # These numbers collide in a hash table, so the order of insertion decides their order.
        numbers = set([0, 8] if is_first else [8, 0])
        index.submit(Tags(numbers=numbers), numbers)
        if is_first:
            raise ConnectionError

    with eager(app) as jobs:
        parent.submit().result()
    assert [job.name for job in jobs] == ["parent", "index"]


def test_submit_once_survives_a_retry_and_covers_coroutines(
    app: pinfold.App, running: Mode
) -> None:
    part, seen = app.task(echo), []

    @app.task(max_attempts=1)
    async def fan_out() -> None:
        values = [{"a": 1, "b": 2}, 3] if not seen else [{"b": 2, "a": 1}, 3]
        jobs = await asyncio.gather(*map(part.submit_async, values))
        seen.append([job.id for job in jobs])
        if len(seen) == 1:
            raise ConnectionError

    with running(app):
        job = fan_out.options(submit_once=True).submit()
        failure(job)
        job.retry()
        job.result()
    assert seen[0] == seen[1]


def test_attempt_waits_for_a_submission_that_it_has_left_under_way(app: pinfold.App) -> None:
    part, started = app.task(echo), []

    @app.task(submit_once=True)
    async def fan_out() -> None:
        started.append(asyncio.create_task(part.submit_async(1)))
        await asyncio.sleep(0)

    with app.worker():
        fan_out.submit().result()
        assert started[0].result().result() == 1


def test_call_cannot_turn_off_submit_once(app: pinfold.App) -> None:
    with pytest.raises(ValueError, match="cannot turn off its submit_once"):
        app.task(echo, submit_once=True).options(submit_once=False)


def test_outcome_is_the_result_or_the_failure(hosts: str, running: Mode) -> None:
    app = pinfold.App("/flows", hosts, serializer={Fraction: (str, lambda _: Fraction(1))})

    @app.task(max_attempts=1)
    def bill(customer: str) -> Bill:
        return Bill({"ann": "Ann"}[customer])

    @app.task
    def report(
        bills: list[Bill | pinfold.JobFailure],
        lenient: dict[str, Any] | Fraction | pinfold.JobFailure,
        untyped: Any,
    ) -> list[str]:
        return [getattr(it, "error_type", repr(it)) for it in (*bills, lenient, untyped[0])]

    @app.task
    def unprepared(bill: Bill) -> None: ...

    delegate = app.task(lambda: bill.submit("ann").outcome, name="delegate")
    with running(app):
        paid, failed = bill.submit("ann"), bill.submit("bob")
        job = report.submit([paid.outcome, failed.outcome], failed.outcome, [failed.outcome])
        assert job.result() == [repr(Bill("Ann")), "KeyError", "KeyError", "KeyError"]
        assert "must be Bill, not JobFailure" in failure(unprepared.submit(failed.outcome)).reason
        assert "cannot return the outcome of a job" in failure(delegate.submit()).reason
    app.close()


def test_recording_lists_an_outcome_as_a_placeholder(app: pinfold.App) -> None:
    task = app.task(echo)
    with recording(app) as jobs:
        first = task.submit(1)
        task.submit(first.outcome)
    assert jobs[1].args[0] is first.outcome


async def test_asyncio_forms_cancel_and_count_a_workflow(app: pinfold.App, running: Mode) -> None:
    task = app.task(echo)
    with running(app):
        last = task.submit(app.remote("absent").submit().output)
        assert await last.cancel_async("enough", workflow=True)
        assert (await last.workflow_async()).cancelled == 2


class ReleasedFailure(TypedDict):
    id: str
    name: str
    cause: str
    reason: str
    attempts: int


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [(pinfold.JobFailure, "KeyError"), (Any, "KeyError"), (ReleasedFailure, None)],
)
def test_on_failure_task_gets_the_type_if_it_accepts_it(
    app: pinfold.App, running: Mode, annotation: Any, expected: str | None
) -> None:
    def alert(failure: Any) -> Any:
        return (failure if isinstance(failure, dict) else vars(failure)).get("error_type")

    alert.__annotations__["failure"] = annotation
    charge = app.task(lambda: {}[1], name="charge", max_attempts=1, on_failure=app.task(alert))
    with running(app):
        failure(charge.submit())
        [job] = app.jobs(task="alert")
        assert app.job(job.id).result() == expected


def test_on_failure_options_reach_a_schedule_and_may_form_a_cycle(app: pinfold.App) -> None:
    seen = []
    app.task(lambda: 1 / 0, name="tick", max_attempts=1, on_failure="alert").schedule(every=0.1)

    @app.task(max_attempts=7, on_failure="alert")
    def alert() -> None:
        seen.append(pinfold.current_task().max_attempts)

    with app.worker():
        assert wait_until(lambda: seen)[0] == 7


def test_example_combines_once_if_its_pages_change_order() -> None:
    example = runpy.run_path(str(EXAMPLES / "workflow.py"))
    crawl, site = example["crawl"], example["SITE"]
    app = example["app"]

    @app.task(submit_once=True, initial_backoff=0.001)
    def interrupted() -> Any:
        output = crawl("a.example")
        site["a.example/"] = site.pop("a.example/")
        if pinfold.current_task().attempt == 1:
            raise ConnectionError
        return output

    with eager(app):
        assert interrupted.submit().result() == 3
        assert len(app.jobs(task="total")) == 1
