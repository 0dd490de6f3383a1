"""Tests how a submit checks the inputs that come from ``task.job(id)``."""

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest

import pinfold

ONE_WAY_MS = 100

Submit = Callable[[Any, list[Any]], pinfold.Job[Any]]


@pytest.fixture(params=["blocking", "asyncio"])
def submit(request: pytest.FixtureRequest) -> Submit:
    if request.param == "blocking":
        return lambda task, outputs: task.submit(outputs)
    return lambda task, outputs: asyncio.run(task.submit_async(outputs))


def test_inputs_are_checked_in_fewer_round_trips_than_there_are_inputs(submit: Submit) -> None:
    with pinfold.Server() as server, closing(pinfold.App("/shop", server.address)) as app:
        part = app.remote("part")
        ids = [job.id for job in part.submit_many([(index,) for index in range(100)])]
        total = app.remote("total", submit_timeout=len(ids) * ONE_WAY_MS / 1000)
        server.delay_link(ONE_WAY_MS)
        job = submit(total, [part.job(id).output for id in ids])
        server.restore_link()
        assert job.workflow().waiting == len(ids)


@pytest.mark.parametrize("limit", [8, 64, None])
@pytest.mark.extended_except("blocking-8", "asyncio-64")
def test_first_foreign_input_is_reported(hosts: str, submit: Submit, limit: Any) -> None:
    with closing(pinfold.App("/shop", hosts, in_flight_limit=limit)) as app:
        part, total = app.remote("part"), app.remote("total", submit_timeout=30)
        ids = [job.id for job in part.submit_many([(index,) for index in range(131)])]
        foreign = total.submit().id
        outputs = [part.job(id).output for id in (*ids, foreign, "t-0000009999")]
        with pytest.raises(pinfold.NoNodeError, match=f"{foreign} .* is not a job of task part"):
            submit(total, outputs)
