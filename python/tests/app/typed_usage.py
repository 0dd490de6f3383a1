"""Checks the types of applications. `cargo x packages` runs `mypy --strict` on this file.

In strict mode, an unused `type: ignore` comment is an error. Each of these comments therefore
asserts that its line is rejected.
"""

from datetime import timedelta
from typing import Any

from typing_extensions import assert_type

import pinfold

app = pinfold.App("/shop", session_timeout_ms=5000)


@app.task(max_attempts=5, time_limit=timedelta(minutes=1))
def add(x: int, y: int = 1) -> int:
    return x + y


@app.task
async def fetch(url: str, *, retries: int = 0) -> list[str]:
    return [url] * retries


@app.task(limit_key=lambda customer: customer, max_running=3)
async def bill(customer: str) -> None:
    pinfold.current_task().report(customer)


@app.task
def echo(value: dict[str, Any]) -> dict[str, Any]:
    return value


@app.remote
def resize(width: int) -> bytes:
    raise NotImplementedError


@app.task
def total(numbers: list[int]) -> int:
    return add.submit(sum(numbers)).output


@app.task
def alert(failure: pinfold.JobFailure) -> str:
    return add.submit(failure.attempts).output  # type: ignore[return-value]


@app.task
def page() -> None: ...


@app.task(submit_once=True, on_failure=page)
def summarize(numbers: list[int | pinfold.JobFailure]) -> int:
    return len(numbers)


async def accepted() -> None:
    assert_type(add(1, 2), int)
    assert_type(add.submit(1, y=2).result(timeout=10), int)
    assert_type(add.options(priority=5).submit(1), pinfold.Job[int])
    assert_type(add.submit_many([(1, 2)]), list[pinfold.Job[int]])
    assert_type(add.job("t-1").result(), int)
    assert_type(await fetch("a"), list[str])
    assert_type(fetch.submit("a", retries=1).result(), list[str])
    assert_type(await (await fetch.submit_async("a")).result_async(), list[str])
    assert_type(bill.submit("ann"), pinfold.Job[None])
    assert_type(echo({}), dict[str, Any])
    assert_type(resize.submit(1).result(), bytes)
    assert_type(app.remote("other").submit(1, a=2).result(), Any)
    parts = add.submit_many([(1, 2)])
    total.options(after=parts, on_failure=alert).submit([part.output for part in parts])
    summary = summarize.submit([part.outcome for part in parts])
    assert_type(await summary.workflow_async(), pinfold.WorkflowCounts)
    assert_type(summary.cancel(workflow=True), bool)
    assert_type(app.jobs("failed", add)[0].state, pinfold.JobState)


async def rejected() -> None:
    total.submit([fetch.submit("a").output])  # type: ignore[list-item]
    total.submit([add.submit(1).outcome])  # type: ignore[list-item]
    bill.submit(add.submit(1).output)  # type: ignore[arg-type]
    add.options(on_failure=bill)  # type: ignore[arg-type]
    app.jobs("dead")  # type: ignore[arg-type]
    add.submit("1", 2)  # type: ignore[arg-type]
    add.submit()  # type: ignore[call-arg]
    add.options(priority=5).submit(1, z=2)  # type: ignore[call-arg]
    add.options(priority="high")  # type: ignore[arg-type]
    await fetch.submit_async(1)  # type: ignore[arg-type]
    bill.submit(1)  # type: ignore[arg-type]
    echo.submit()  # type: ignore[call-arg]
    resize.submit("1")  # type: ignore[arg-type]
    app.task(max_retries=1)  # type: ignore[call-overload]
    pinfold.App("/shop", timeout=1)  # type: ignore[call-arg]


class ElectionWithFlag(pinfold.LeaderElection):
    def step_down(self) -> None:
        self.is_leader = False


class ElectionWithProperty(pinfold.LeaderElection):
    @property
    def is_leader(self) -> bool:
        return assert_type(super().is_leader, bool)
