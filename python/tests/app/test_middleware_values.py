"""Tests that middleware can read the arguments and the result of a handler."""

from __future__ import annotations

import gc
import weakref
from collections.abc import AsyncGenerator, Generator, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass

import pytest
from job_fixtures import Mode

import pinfold
from pinfold import testing


@dataclass
class Point:
    x: int


def move(point: Point, *, by: int) -> Point:
    return Point(point.x + by)


async def move_async(point: Point, *, by: int) -> Point:
    return move(point, by=by)


@pytest.mark.parametrize("running", [pinfold.App.worker, testing.eager])
@pytest.mark.parametrize("is_async", [False, True])
def test_every_kind_of_middleware_reads_the_call(hosts: str, running: Mode, is_async: bool) -> None:
    app, seen = pinfold.App("/middleware", hosts), []

    @app.middleware
    def plain(task: pinfold.RunningTask) -> Generator[None, Point, None]:
        task.kwargs.clear()
        seen.append((task.args, task.kwargs, task.result))
        result = yield
        seen.append(result.x)
        result.x = 0

    @app.middleware
    async def asynchronous(_task: pinfold.RunningTask) -> AsyncGenerator[None, Point]:
        seen.append((yield).x)

    @contextmanager
    def manager(task: pinfold.RunningTask) -> Iterator[None]:
        yield
        seen.append(task.result.x)

    @app.middleware
    def delegating(task: pinfold.RunningTask) -> Iterator[None]:
        with manager(task):
            yield from [None]

    task = app.task(move_async if is_async else move)
    with closing(app), running(app):
        assert task.submit(Point(1), by=2).result(timeout=60) == Point(3)
    assert seen == [((Point(1),), {"by": 2}, None), 3, 3, 3]


def test_arguments_are_freed_without_the_garbage_collector() -> None:
    app, references = pinfold.App("/middleware"), []

    @app.task
    def keep(point: Point) -> None:
        references.append(weakref.ref(point))

    gc.disable()
    try:
        with testing.eager(app):
            keep.submit(Point(1))
            assert references[0]() is None
    finally:
        gc.enable()
