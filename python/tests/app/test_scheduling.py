"""Tests of the schedules that an application adds and removes while it runs."""

from __future__ import annotations

import dataclasses
import math
import time
from collections.abc import Iterator
from contextlib import closing, nullcontext
from datetime import timedelta
from typing import Any

import pytest
from test_app import eventually
from test_workflows import Mode, echo

import pinfold
from pinfold import testing

all_modes = pytest.mark.parametrize("mode", [nullcontext, testing.eager, testing.recording])


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    with closing(pinfold.App("/scheduling", hosts, task_defaults={"priority": 1})) as app:
        yield app


@all_modes
async def test_schedules_are_added_replaced_listed_and_removed(
    app: pinfold.App, mode: Mode
) -> None:
    task = app.task(echo, key=str)
    with mode(app):
        assert app.schedules() == []
        app.add_schedule("b", task, every=60, args=(1,))
        app.add_schedule("b", task, every=timedelta(hours=1), args=(2,), skip_overlap=True)
        await app.add_schedule_async(
            "a", "other", cron="@daily", zone="Asia/Tokyo", kwargs={"x": 1}
        )
        a, b = await app.schedules_async()
        assert (a.name, a.task, a.cron, a.zone) == ("a", "other", "@daily", "Asia/Tokyo")
        assert (a.every, a.kwargs, a.missed) == (None, {"x": 1}, pinfold.MissedTimes.ONCE)
        assert a.next_at is not None
        assert (a.next_at.hour, a.last_at, a.is_declared, a.is_paused) == (15, None, False, False)
        assert (b.task, b.every, b.cron, b.args, b.skip_overlap) == ("echo", 3600, None, (2,), True)
        assert app.remove_schedule("a")
        assert not await app.remove_schedule_async("a")
        assert [it.name for it in app.schedules()] == ["b"]


@all_modes
def test_replaced_schedule_keeps_its_due_times(app: pinfold.App, mode: Mode) -> None:
    task = app.task(echo)
    with mode(app):
        app.add_schedule("a", task, every=60, args=(1,))
        [first] = app.schedules()
        added_by = time.time()
        eventually(lambda: time.time() > added_by + 0.01)
        app.add_schedule("a", task, every=60, args=(2,))
        assert app.schedules() == [dataclasses.replace(first, args=(2,))]


@all_modes
def test_invalid_schedule_is_not_stored(app: pinfold.App, mode: Mode) -> None:
    task = app.task(echo)
    task.schedule("declared", every=60, args=(1,))
    foreign = pinfold.App("/other").task(echo)
    valid = {"every": 60, "args": (1,)}
    cases: list[tuple[Any, Any, Any, str]] = [
        ("a/b", task, valid, "slash"),
        ("", task, valid, "not a valid znode name"),
        ("a", task, {"args": (1,)}, "exactly one of"),
        ("a", task, {"cron": "never", "args": (1,)}, "cron"),
        ("a", task, valid | {"every": 0.01}, "100"),
        ("a", task, valid | {"every": 0}, "every must be positive"),
        ("a", task, {"cron": "", "args": (1,)}, "cron must not be empty"),
        ("a", task, valid | {"zone": "Asia/Tokyo"}, "zone applies only to cron"),
        ("a", task, valid | {"priority": 1}, "no option 'priority'"),
        ("a", "echo", {"every": 60}, "missing a required argument"),
        ("a", task.options(delay=5), valid, "cannot have delay"),
        ("a", echo, valid, "must be a task or its name"),
        ("a", foreign, valid, "another App"),
        ("declared", task, valid, "is declared in the code"),
    ]
    with mode(app):
        for name, target, options, message in cases:
            with pytest.raises(
                (TypeError, ValueError, pinfold.InvalidArgumentError), match=message
            ):
                app.add_schedule(name, target, **options)
        with pytest.raises(pinfold.InvalidArgumentError, match="is declared in the code"):
            app.remove_schedule("declared")
        assert app.schedules() == []


def test_added_schedule_survives_a_deployment(app: pinfold.App, hosts: str) -> None:
    old = app.task(echo)
    old.schedule(every=3600, args=(0,))
    app.add_schedule("ann", old.options(max_attempts=math.inf), every=0.1, args=(1,))
    with app.worker():
        assert [(it.name, it.is_declared) for it in app.schedules()] == [
            ("ann", False),
            ("echo", True),
        ]
    with closing(pinfold.App(app.root, hosts)) as new:
        seen = []

        @new.task(aliases=["echo"])
        def renamed(value: int) -> None:
            seen.append((value, pinfold.current_task().max_attempts))

        # This App has no such declaration, so the stored schedule must refuse both calls.
        with pytest.raises(pinfold.InvalidArgumentError, match='code of task "echo"'):
            new.add_schedule("echo", renamed, every=1, args=(2,))
        with pytest.raises(pinfold.InvalidArgumentError, match='code of task "echo"'):
            new.remove_schedule("echo")
        renamed.schedule("ann", every=3600, args=(3,))
        with new.worker():
            eventually(lambda: len(seen) >= 3)
            assert [(it.name, it.args) for it in new.schedules()] == [("ann", (1,))]
            assert new.remove_schedule("ann")
        assert set(seen) == {(1, math.inf)}
