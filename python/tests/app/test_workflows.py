"""Tests of jobs that depend on other jobs, with a server and in the eager mode."""

from __future__ import annotations

import copy
import json
import operator
import os
import pickle
import runpy
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import date
from typing import Any

import pytest
from job_fixtures import EXAMPLES, Mode, app, echo, failure, running
from polling import wait_until

import pinfold
from pinfold import testing

__all__ = ["app", "running"]

# The long form sets PINFOLD_FAN_OUTS=50, for 50 jobs with 200 parts each.
FAN_OUTS = int(os.environ.get("PINFOLD_FAN_OUTS", "3"))
PARTS = 4 * FAN_OUTS


@dataclass
class Order:
    due: date
    lines: dict[str, tuple[int, int | None]]

    def __post_init__(self) -> None:
        self.lines = dict(self.lines)


def test_example(hosts: str, running: Mode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PINFOLD_HOSTS", hosts)
    example = runpy.run_path(str(EXAMPLES / "workflow.py"))
    app = example["app"]
    with running(app):
        report = example["start_report"](list(example["SITE"]))
        assert (report.result(), example["crawl"].submit("a.example").result()) == (6, 3)
        [notice] = wait_until(lambda: app.jobs("done", "notify"))
        assert notice.started_at >= report.info().finished_at
    app.close()


def test_outputs_are_nested_and_converted(app: pinfold.App, running: Mode) -> None:
    @app.task
    def today() -> date:
        return date(2030, 1, 2)

    @app.task
    async def ship(order: Order, *rest: int, note: Any = None) -> str:
        return repr((order, rest, note))

    number = app.task(echo)
    with running(app):
        day, one = today.submit(), number.submit(1)
        order = Order(day.output, {"a/b~0": (one.output, one.output), "": (2, None)})
        job = ship.submit(order, one.output, note={"3": [None, one.output]})
        expected = Order(date(2030, 1, 2), {"a/b~0": (1, 1), "": (2, None)})
        assert job.result() == repr((expected, (1,), {"3": [None, 1]}))
        many = number.submit_many([(one.output,), (5,), ([day.output],)])
        assert [job.result() for job in many] == [1, 5, [date(2030, 1, 2)]]


def test_data_cannot_pose_as_an_output(app: pinfold.App, running: Mode) -> None:
    task = app.task(echo)
    with running(app):
        secret = task.submit("secret")
        forged = [repr(secret.output), {"/args/0": secret.id}, {"$pinfold.output": secret.id}, None]
        assert task.submit([forged, task.submit(1).output]).result() == [forged, 1]


def test_results_together_may_exceed_the_payload_limit(app: pinfold.App) -> None:
    text = app.task(lambda: "x" * 600_000, name="text")
    size = app.task(lambda parts: sum(map(len, parts)), name="size")
    with app.worker():
        assert size.submit([text.submit().output, text.submit().output]).result() == 1_200_000


def test_fan_outs_finish_on_one_slot(app: pinfold.App, running: Mode) -> None:
    part, add = app.task(echo), app.task(lambda numbers: sum(numbers), name="add")

    @app.task
    async def fan_out(first: int) -> int:
        parts = await part.submit_many_async([(first + it,) for it in range(PARTS)])
        return (await add.submit_async([it.output for it in parts])).output

    with running(app):
        jobs = fan_out.submit_many([(first,) for first in range(FAN_OUTS)])
        expected = [sum(range(first, first + PARTS)) for first in range(FAN_OUTS)]
        assert [job.result() for job in jobs] == expected


def test_middleware_sees_a_returned_output_as_success(app: pinfold.App, running: Mode) -> None:
    task, committed = app.task(echo), []
    delegate = app.task(lambda: task.submit(7).output, name="delegate")

    @app.middleware
    def transaction(attempt: pinfold.RunningTask) -> Iterator[None]:
        yield
        committed.append(attempt.name)

    with running(app):
        assert delegate.submit().result() == 7
    assert sorted(committed) == ["delegate", "echo"]


def test_on_failure_follows_a_cancellation_and_a_failed_input(
    app: pinfold.App, running: Mode
) -> None:
    seen: dict[str, pinfold.JobFailure] = {}

    @app.task
    def alert(failure: pinfold.JobFailure) -> None:
        seen[failure.id] = failure

    task = app.task(echo, on_failure=alert)
    with running(app):
        stuck = app.remote("absent", on_failure="alert").submit()
        blocked = task.submit(stuck.output)
        info = blocked.info()
        assert (info.state, info.inputs, info.args) == ("blocked", (stuck.id,), (None,))
        assert info.waits_for == blocked.status().waits_for == f"the job waits for input {stuck.id}"
        assert [it.id for it in app.jobs("blocked")] == [blocked.id]
        assert (app.counts().blocked, app.counts().waiting) == (1, 1)
        stuck.cancel("not needed")
        wait_until(lambda: len(seen) == 2)
    assert (seen[stuck.id].name, seen[stuck.id].cause) == ("absent", "cancelled")
    assert seen[blocked.id].reason == f"input {stuck.id} was cancelled: not needed"


def test_bad_inputs_leave_no_job_waiting(app: pinfold.App, hosts: str, running: Mode) -> None:
    task, other = app.task(echo), pinfold.App("/other", hosts)
    foreign = other.remote("echo").submit(1)
    returns = {
        "close a cycle": lambda: app.job(pinfold.current_task().id).output,
        "another App's queue": lambda: foreign.output,
        "or the whole result of a task": lambda: [task.submit(1).output],
    }
    handlers = {it: app.task(returns[it], name=f"returns{at}") for at, it in enumerate(returns)}
    with running(app):
        with pytest.raises(ValueError, match=f"job {foreign.id} in /other belongs to another App"):
            task.submit(foreign.output)
        with pytest.raises(ValueError, match="belongs to another App"):
            task.options(after=[foreign]).submit(1)
        with pytest.raises(pinfold.InvalidArgumentError, match="t-0000009999 does not exist"):
            task.options(after=["t-0000009999"]).submit(1)
        with pytest.raises(pinfold.InvalidArgumentError, match="10001 inputs, but the limit is"):
            task.options(after=[f"t-{it:010}" for it in range(10_001)]).submit(1)
        assert app.jobs() == []
        for problem, handler in handlers.items():
            assert problem in failure(handler.submit()).reason
    other.close()


def test_output_of_another_task_is_refused(app: pinfold.App) -> None:
    secret, task = app.remote("secret").submit(), app.task(echo)
    with pytest.raises(pinfold.NoNodeError, match="is not a job of task echo"):
        task.submit(task.job(secret.id).output)


def test_returned_output_of_another_task_is_refused(app: pinfold.App, running: Mode) -> None:
    secret, task = app.task(lambda: "secret", name="secret"), app.task(echo)

    def delegate(id: str) -> Any:
        return task.job(id).output

    async def delegate_async(id: str) -> Any:
        return delegate(id)

    handlers = [app.task(it, max_attempts=1) for it in (delegate, delegate_async)]
    with running(app):
        for handler in handlers:
            assert handler.submit(task.submit(1).id).result() == 1
            assert "is not a job of task echo" in failure(handler.submit(secret.submit().id)).reason


@pytest.mark.parametrize(
    "use",
    [
        bool,
        str,
        len,
        list,
        int,
        hash,
        pickle.dumps,
        "{:d}".format,
        operator.itemgetter(0),
        lambda it: it + 1,
        lambda it: 2 * it,
        lambda it: it == 1,
        lambda it: it.total,
    ],
)
def test_output_cannot_be_used_as_a_value(use: Callable[[Any], object]) -> None:
    output = pinfold.App("/unused").job("t-0000000007").output
    with pytest.raises((TypeError, AttributeError), match="t-0000000007 is a placeholder"):
        use(output)
    assert copy.deepcopy(output) is output
    with pytest.raises(TypeError, match="Output"):
        json.dumps(output)


def test_schedule_cannot_depend_on_a_job(app: pinfold.App) -> None:
    with pytest.raises(ValueError, match="cannot depend on another job"):
        app.task(echo).schedule(every=1, args=(app.job("t-1").output,))


def test_recording_lists_outputs_as_placeholders(app: pinfold.App) -> None:
    task = app.task(echo)
    with testing.recording(app) as jobs:
        first = task.submit(1)
        task.options(after=[first]).submit([first.output])
    assert (jobs[1].args, jobs[1].options["after"]) == (([first.output],), [first])
