"""Tests that the failures of a worker in this process reach Python's logging."""

import asyncio
import logging
import sys
import threading
import traceback
from collections.abc import Iterator
from contextvars import ContextVar
from types import FrameType
from typing import Any

import pytest
from polling import wait_until

import pinfold
from pinfold.testing import eager

request: ContextVar[str] = ContextVar("request", default="")


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/logged", hosts)
    yield app
    app.close()


@pytest.fixture
def errors() -> Iterator[list[tuple[Any, str]]]:
    """Lists the exception of each error, and the request in whose context it was logged."""
    errors, handler = [], logging.Handler(logging.ERROR)
    handler.emit = lambda record: errors.append((record.exc_info[1], request.get()))
    logging.getLogger("pinfold").addHandler(handler)
    yield errors
    logging.getLogger("pinfold").removeHandler(handler)


@pytest.mark.parametrize("running", [eager, pinfold.App.worker])
def test_retry_is_an_error_only_on_the_last_attempt(
    app: pinfold.App, errors: list[Any], running: Any
) -> None:
    @app.task(max_attempts=2)
    def deliver() -> None:
        raise pinfold.Retry(0, f"attempt {pinfold.current_task().attempt}")

    with running(app), pytest.raises(pinfold.JobFailedError):
        deliver.submit().result()
    assert [str(error) for error, _ in errors] == ["attempt 2"]


@pytest.mark.parametrize("name", ["blocks", "awaits", "blocks_the_loop"])
def test_time_limit_is_logged_with_the_handlers_stack_and_context(
    app: pinfold.App, errors: list[Any], name: str
) -> None:
    released = threading.Event()

    @app.middleware
    def tag(_: pinfold.RunningTask) -> Iterator[None]:
        request.set("r-17")
        yield

    @app.task
    def blocks() -> None:
        released.wait()

    @app.task
    async def awaits() -> None:
        await asyncio.Event().wait()

    @app.task
    async def blocks_the_loop() -> None:
        released.wait()

    with app.worker():
        app.remote(name, time_limit=0.5, max_attempts=1).submit()
        [(error, context)] = wait_until(lambda: errors)
        released.set()
    assert (type(error), context) == (TimeoutError, "r-17")
    assert [it.name for it in traceback.extract_tb(error.__traceback__)][:2] == [name, "wait"]


@pytest.mark.parametrize("callee", ["current_task", "wait_cancelled", "new_waiter"])
def test_time_limit_inside_a_call_to_pinfold_keeps_the_handlers_stack(
    app: pinfold.App, errors: list[Any], callee: str
) -> None:
    released = threading.Event()

    def block_in_callee(frame: FrameType, event: str, _argument: object) -> None:
        if (event, frame.f_code.co_name) == ("call", callee):
            released.wait()

    @app.task(time_limit=0.5, max_attempts=1)
    def polls() -> None:
        sys.setprofile(block_in_callee)
        try:
            pinfold.current_task().wait_cancelled(0)
        finally:
            sys.setprofile(None)

    with app.worker():
        polls.submit()
        [(error, _)] = wait_until(lambda: errors)
        released.set()
    stack = [it.name for it in traceback.extract_tb(error.__traceback__)]
    assert stack[0] == "polls"
    assert callee in stack


def test_cancellation_is_no_error(app: pinfold.App, errors: list[Any]) -> None:
    @app.task
    async def awaits() -> None:
        pinfold.current_task().report("started")
        await asyncio.Event().wait()

    with app.worker():
        job = awaits.submit()
        next(job.watch_progress())
        job.cancel("deadline: moved")
    assert errors == []
