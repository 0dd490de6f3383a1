"""Tests that a declaration of a schedule raises once no worker would store it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing

import pytest

import pinfold
import pinfold.testing


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    with closing(pinfold.App("/shop", hosts)) as app:
        yield app


def report() -> None:
    pass


def submit_in_a_test_mode(app: pinfold.App) -> None:
    with pinfold.testing.recording(app):
        app.remote("other").submit()


@pytest.mark.parametrize(
    "use",
    [
        lambda app: app.remote("other").submit(),
        lambda app: app.remote("other").submit_many([()]),
        lambda app: app.worker().start().stop(),
        submit_in_a_test_mode,
    ],
    ids=["submit", "submit_many", "worker", "recording"],
)
def test_schedule_raises_once_the_app_is_in_use(
    app: pinfold.App, use: Callable[[pinfold.App], object]
) -> None:
    task = app.task(report)
    use(app)
    for each in (task, task.options(priority=1)):
        with pytest.raises(RuntimeError, match=r"task report: .*app\.add_schedule"):
            each.schedule(cron="@yearly")
    app.add_schedule("report", task, cron="@yearly")


def test_late_module_can_declare_a_schedule_beside_its_task(app: pinfold.App) -> None:
    app.remote("other").submit()
    task = app.task(report)
    app.remote("other").submit()
    task.schedule(cron="@yearly")
    with app.worker():
        assert [it.name for it in app.schedules()] == ["report"]


def test_lifespan_can_declare_a_schedule(app: pinfold.App) -> None:
    task = app.task(report)

    @app.lifespan
    def declare() -> Iterator[None]:
        task.schedule(cron="@yearly")
        yield

    with app.worker():
        assert [it.name for it in app.schedules()] == ["report"]
