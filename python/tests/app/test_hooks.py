"""Tests lifespans, middleware and metadata with a worker in the test's process."""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import Any

import pytest

import pinfold
from pinfold import RunningTask

if sys.version_info < (3, 11):
    # AnyIO depends on this backport.
    from exceptiongroup import ExceptionGroup

request: ContextVar[str] = ContextVar("request", default="")


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/hooks", hosts)
    yield app
    app.close()


def define(app: pinfold.App, kind: str, body: Any, **options: Any) -> Any:
    """Defines a task of either kind that calls `body`."""

    async def asynchronous() -> object:
        return body()

    def blocking() -> object:
        return body()

    function = asynchronous if kind == "async" else blocking
    return app.task(function, **{"max_attempts": 1, "initial_backoff": 0, **options})


def failure(job: pinfold.Job[Any]) -> str:
    with pytest.raises(pinfold.JobFailedError) as caught:
        job.result()
    return caught.value.reason


@pytest.mark.parametrize("kind", ["def", "async"])
def test_middleware_nests_around_each_attempt(app: pinfold.App, kind: str) -> None:
    events: list[object] = []

    @app.middleware
    def outer(task: RunningTask) -> Iterator[None]:
        assert task is pinfold.current_task()
        events.append((task.attempt, task.max_attempts, task.is_last_attempt))
        # Suppressing the exception does not make the attempt succeed.
        with suppress(ValueError):
            yield
        events.append("left")

    @app.middleware
    async def inner(task: RunningTask) -> AsyncIterator[None]:
        token = request.set(task.metadata["request"])
        try:
            yield
        except ValueError as error:
            events.append(str(error))
            raise
        finally:
            request.reset(token)

    def body() -> str:
        if not pinfold.current_task().is_last_attempt:
            raise ValueError("not yet")
        age = datetime.now(timezone.utc) - pinfold.current_task().submitted_at
        assert abs(age) < timedelta(minutes=5)
        return request.get()

    task = define(app, kind, body, max_attempts=2, metadata={"request": "r-17"})
    with app.worker():
        assert task.submit().result() == "r-17"
    assert events == [(1, 2, False), "not yet", "left", (2, 2, True), "left"]
    assert pinfold.current_task_or_none() is None


@pytest.mark.parametrize("kind", ["def", "async"])
@pytest.mark.parametrize("is_async", [False, True])
def test_faulty_middleware_fails_the_attempt(app: pinfold.App, kind: str, is_async: bool) -> None:
    def faulty(task: RunningTask) -> Iterator[None]:
        yield from [None] * int(task.metadata["yields"])
        if "error" in task.metadata:
            raise pinfold.Fatal(task.metadata["error"])

    async def faulty_async(task: RunningTask) -> AsyncIterator[None]:
        for step in faulty(task):
            yield step

    app.middleware(faulty_async if is_async else faulty)
    calls: list[None] = []
    task = define(app, kind, lambda: calls.append(None))

    def run(**metadata: str) -> tuple[str, int]:
        calls.clear()
        return failure(task.options(metadata=metadata).submit()), len(calls)

    subject = f"RuntimeError: middleware {'faulty_async' if is_async else 'faulty'}"
    rule = "but must yield exactly once"
    with app.worker():
        assert run(yields="0") == (f"{subject} returned without yielding, {rule}", 0)
        assert run(yields="2") == (f"{subject} yielded twice, {rule}", 1)
        assert run(yields="0", error="before") == ("Fatal: before", 0)
        assert run(yields="1", error="after") == ("Fatal: after", 1)


@pytest.mark.parametrize("kind", ["def", "async"])
def test_waiting_middleware_is_cancelled_with_its_attempt(app: pinfold.App, kind: str) -> None:
    waiting, cancelled = threading.Event(), threading.Event()

    @app.middleware
    async def acquire(task: RunningTask) -> AsyncIterator[None]:
        waiting.set()
        try:
            await asyncio.sleep(1000)
        except asyncio.CancelledError:
            cancelled.set()
            raise
        yield

    job = define(app, kind, list).submit()
    with app.worker():
        assert waiting.wait(60)
        job.cancel()
        assert cancelled.wait(60)


def test_hooks_of_the_wrong_kind_are_rejected(app: pinfold.App) -> None:
    with pytest.raises(TypeError, match="middleware len has no yield"):
        app.middleware(len)
    with pytest.raises(TypeError, match="on_submit hook sleep must be a plain def"):
        app.on_submit(asyncio.sleep)
    with pytest.raises(TypeError, match="a lifespan must be a function, not int"):
        app.lifespan(3)


@pytest.mark.parametrize("uses_callers_loop", [False, True])
def test_lifespans_surround_the_worker(
    app: pinfold.App, caplog: pytest.LogCaptureFixture, uses_callers_loop: bool
) -> None:
    events: list[object] = []

    @app.lifespan
    @asynccontextmanager
    async def pool() -> AsyncIterator[None]:
        opener = asyncio.current_task()
        request.set(str(id(asyncio.get_running_loop())))
        yield
        events.append(("closed", asyncio.current_task() is opener))

    @app.lifespan
    @contextmanager
    def cache() -> Iterator[None]:
        yield
        events.append("flushing")
        raise OSError("disk full")

    task = define(app, "async", lambda: request.get() == str(id(asyncio.get_running_loop())))

    async def work() -> object:
        async with app.worker():
            return await (await task.submit_async()).result_async()

    if uses_callers_loop:
        assert asyncio.run(work()) is True
    else:
        with app.worker():
            assert task.submit().result() is True
    assert events == ["flushing", ("closed", True)]
    assert "the clean-up of lifespan cache failed" in caplog.text
    assert "disk full" in caplog.text


def test_wrapped_asynchronous_lifespan_runs_or_is_rejected(app: pinfold.App) -> None:
    opened = []

    @asynccontextmanager
    async def pool(name: str) -> AsyncIterator[None]:
        opened.append(name)
        yield

    define(app, "def", list)
    app.lifespan(partial(pool, "partial"))
    app.lifespan(lambda: pool("lambda"))
    with pytest.raises(TypeError, match="lifespan <lambda> returned an asynchronous object"):
        app.worker().start()
    assert opened == ["partial"]


def test_failing_lifespan_uses_no_attempt(app: pinfold.App) -> None:
    events = []

    @app.lifespan
    def first() -> Iterator[None]:
        yield
        events.append("closed")

    @app.lifespan
    async def second() -> None:
        raise ConnectionError("no database")

    job = define(app, "def", list).submit()
    with pytest.raises(ConnectionError, match="no database"):
        app.worker().start()
    assert (events, job.status().state, job.status().attempt) == (["closed"], "waiting", 1)


def test_on_submit_sets_the_metadata_of_each_job(app: pinfold.App) -> None:
    numbers = iter(range(10))

    @app.on_submit
    def tag(name: str, metadata: dict[str, str]) -> None:
        metadata[name] = str(next(numbers))
        metadata["request"] = None  # type: ignore[assignment]

    given = {"tenant": "acme"}
    task = define(app, "def", lambda: dict(pinfold.current_task().metadata), metadata=given)
    task.schedule(every=3600)
    jobs = [task.submit(), *task.submit_many([(), ()])]
    with app.worker():
        expected = [{"tenant": "acme", "blocking": number} for number in "012"]
        assert [job.result() for job in jobs] == expected
    assert given == {"tenant": "acme"}


@pytest.mark.parametrize("has_hook", [False, True])
def test_invalid_metadata_is_refused(app: pinfold.App, has_hook: bool) -> None:
    if has_hook:
        app.on_submit(lambda name, metadata: None)
    task = define(app, "def", list)
    with pytest.raises(pinfold.InvalidArgumentError, match="but the limit is 4096"):
        task.options(metadata={"a": "x" * 4096}).submit()
    with pytest.raises(TypeError, match="metadata: the value of 'user' must be a str, not int"):
        task.options(metadata={"user": 17}).submit_many([()])


def test_a_submit_hook_can_convert_metadata_that_is_not_text(app: pinfold.App) -> None:
    task = define(app, "def", list).options(metadata={"user": 17})
    app.on_submit(lambda _, metadata: metadata.update(user=str(metadata["user"])))
    assert task.submit().info().metadata == {"user": "17"}


def test_instructions_work_inside_an_exception_group(app: pinfold.App) -> None:
    def body() -> None:
        attempt = pinfold.current_task().attempt
        members = [OSError(), pinfold.Retry(0) if attempt == 1 else pinfold.Fatal("no stock")]
        raise ExceptionGroup("outer", [ExceptionGroup("inner", members)])

    job = define(app, "def", body, max_attempts=5, initial_backoff=3600).submit()
    with app.worker():
        assert (failure(job), job.status().attempt) == ("Fatal: no stock", 2)
