"""Tests of the schedules that an application adds and removes while it runs."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Iterator
from contextlib import closing, nullcontext
from datetime import timedelta

import pytest
from job_fixtures import Mode, echo
from polling import wait_until

import pinfold
from pinfold import testing

all_modes = pytest.mark.parametrize("mode", [nullcontext, testing.eager, testing.recording])


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    with closing(pinfold.App("/scheduling", hosts, task_defaults={"priority": 1})) as app:
        yield app


@all_modes
async def test_schedules_take_python_values(app: pinfold.App, mode: Mode) -> None:
    with mode(app):
        await app.add_schedule_async("a", "other", every=timedelta(hours=1), kwargs={"x": 1})
        [added] = await app.schedules_async()
        assert (added.every, added.args, added.kwargs) == (3600, (), {"x": 1})
        assert added.missed == pinfold.MissedTimes.ONCE
        assert [await app.remove_schedule_async("a") for _ in range(2)] == [True, False]
        foreign = pinfold.App("/other").task(echo)
        for task, message in [(echo, "must be a task or its name"), (foreign, "another App")]:
            with pytest.raises((TypeError, ValueError), match=message):
                app.add_schedule("a", task, every=60, args=(1,))
        assert app.schedules() == []


@all_modes
def test_replaced_schedule_keeps_its_due_times(app: pinfold.App, mode: Mode) -> None:
    task = app.task(echo)
    with mode(app):
        app.add_schedule("a", task, every=60, args=(1,))
        [first] = app.schedules()
        added_by = time.time()
        wait_until(lambda: time.time() > added_by + 0.01)
        app.add_schedule("a", task, every=60, args=(2,))
        assert app.schedules() == [dataclasses.replace(first, args=(2,))]
