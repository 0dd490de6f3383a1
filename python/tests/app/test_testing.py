"""Tests the eager and recording modes, which need no server."""

from __future__ import annotations

import asyncio
import os
import re
import sqlite3
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from contextvars import ContextVar
from datetime import date
from pathlib import Path
from typing import Any

import pytest

import pinfold
from pinfold.testing import eager, recording

pool: ContextVar[str] = ContextVar("pool", default="")


@pytest.fixture
def app() -> Iterator[pinfold.App]:
    app = pinfold.App("/offline", "127.0.0.1:1")
    yield app
    assert not app._connection._memberships


def test_eager_job_runs_in_the_callers_transaction(app: pinfold.App, pinfold_eager: Any) -> None:
    events = []

    @app.lifespan
    def open_pool() -> Iterator[None]:
        pool.set("open")
        yield

    @app.on_submit
    def tag(name: str, metadata: dict[str, str]) -> None:
        metadata["request"] = "r-17"

    @app.middleware
    def around(task: pinfold.RunningTask) -> Iterator[None]:
        events.append((task.id, task.metadata["request"], pool.get()))
        yield

    @app.task
    def count(days: list[date]) -> tuple[date, int]:
        return days.pop(), database.execute("select count(*) from orders").fetchone()[0]

    jobs, days = pinfold_eager(app), [date(2030, 1, 2)]
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute("create table orders (id)")
        database.execute("insert into orders values (1)")
        job = count.options(delay=3600).submit(days)
        assert database.in_transaction
    assert count.job(job.id).result() == (days[0], 1)
    assert app.job(jobs[0].id).result() == ["2030-01-02", 1]
    assert (events, pool.get(), job.cancel()) == ([(job.id, "r-17", "open")], "", False)
    with pytest.raises(TypeError, match="must be date"):
        count.submit([object()])


def test_eager_job_retries_at_once_and_keeps_its_failure(
    app: pinfold.App, caplog: pytest.LogCaptureFixture
) -> None:
    errors = {"plain": ValueError("declined"), "fatal": pinfold.Fatal(), "back": pinfold.GiveBack()}

    @app.task(initial_backoff=3600)
    def charge(error: str, succeeds_in: int) -> int:
        if pinfold.current_task().attempt < succeeds_in:
            # Otherwise, the traceback would grow with each attempt.
            raise errors[error].with_traceback(None)
        return pinfold.current_task().attempt

    with eager(app):
        jobs = charge.submit_many([("plain", 3), ("plain", 4), ("fatal", 2), ("back", 2)])
        endless = charge.options(max_attempts=10**6).submit("plain", 10**6)
        remote = app.remote("other").submit()
    states = [(job.status().state, job.status().attempt) for job in jobs]
    assert states == [("done", 3), ("dead", 3), ("dead", 1), ("waiting", 1)]
    with pytest.raises(pinfold.JobFailedError, match="attempt 3: ValueError: declined") as failed:
        jobs[1].result()
    assert failed.value.__cause__ is errors["plain"]
    assert "ValueError: declined" in caplog.text
    for job, reason in ((endless, "at most 100 attempts"), (remote, "no task named other")):
        with pytest.raises(pinfold.CallTimeoutError, match=reason):
            job.result()


def test_eager_jobs_of_both_kinds_nest_in_the_callers_thread(app: pinfold.App) -> None:
    @app.middleware
    async def around(task: pinfold.RunningTask) -> AsyncIterator[None]:
        await asyncio.sleep(0)
        yield

    @app.task
    def blocking() -> int:
        return threading.get_ident()

    @app.task
    async def asynchronous() -> list[int]:
        inner = await blocking.submit_async()
        return [threading.get_ident(), await inner.result_async(), blocking.submit().result()]

    async def from_a_loop() -> list[int]:
        return await (await asynchronous.submit_async()).result_async()

    here = threading.get_ident()
    with eager(app) as jobs:
        assert blocking.submit().result() == here
        assert asynchronous.submit().result() == asyncio.run(from_a_loop()) == [here] * 3
    assert len(jobs) == 7


def test_eager_coroutines_use_the_loop_of_the_lifespans(app: pinfold.App) -> None:
    loops = []

    @app.lifespan
    async def connect() -> AsyncIterator[None]:
        loops.append(asyncio.get_running_loop())
        yield
        loops.clear()

    @app.task
    async def query() -> bool:
        return loops == [asyncio.get_running_loop()]

    async def submit() -> bool:
        return await (await query.submit_async()).result_async()

    async def on_the_callers_loop() -> bool:
        async with eager(app):
            return await submit() and await query()

    with eager(app):
        assert query.submit().result()
        assert asyncio.run(submit())
    assert asyncio.run(on_the_callers_loop())
    assert loops == []


def test_recording_lists_jobs_and_runs_nothing(app: pinfold.App, pinfold_recording: Any) -> None:
    app.lifespan(lambda: pytest.fail("a lifespan has run"))
    app.on_submit(lambda name, metadata: metadata.update(task=name))

    @app.task(key=lambda day, *, urgent=False: day)
    def remind(day: date, *, urgent: bool = False) -> None:
        pytest.fail("the handler has run")

    jobs, day = pinfold_recording(app), date(2030, 1, 2)
    job = remind.options(delay=60).submit(day, urgent=True)
    assert remind.submit(day).id == job.id
    with pytest.raises(pinfold.InvalidArgumentError, match="limit is 4096"):
        remind.options(metadata={"a": "x" * 4096}).submit(day)
    with recording(app) as inner:
        app.remote("other").submit(1)
    [listed] = jobs
    assert (listed.name, listed.args, listed.kwargs) == ("remind", (day,), {"urgent": True})
    assert (listed.metadata, listed.options["delay"]) == ({"task": "remind"}, 60)
    assert [each.name for each in inner] == ["other"]
    with pytest.raises(pinfold.CallTimeoutError, match="recording mode runs no jobs"):
        job.result()
    with pytest.raises(pinfold.NoNodeError, match="is not a job of task other"):
        app.remote("other").job(job.id)
    assert app.job(job.id).cancel("enough")
    with pytest.raises(pinfold.JobFailedError, match="was cancelled: enough"):
        job.result()


shop = pinfold.App("/shop", "127.0.0.1:1")


@shop.task
def add(x: int, y: int) -> int:
    return x + y


def test_add(pinfold_eager):
    pinfold_eager(shop)
    assert add.submit(1, 2).result() == 3


def test_addition_is_submitted(pinfold_recording):
    jobs = pinfold_recording(shop)
    add.submit(1, 2)
    assert [(job.name, job.args) for job in jobs] == [("add", (1, 2))]


def test_variable_of_an_asynchronous_middleware_ends_with_it(app: pinfold.App) -> None:
    @app.middleware
    async def borrow(task: pinfold.RunningTask) -> AsyncIterator[None]:
        token = pool.set("borrowed")
        yield
        pool.reset(token)

    read = app.task(lambda: pool.get(), name="read")
    with eager(app):
        assert (read.submit().result(), pool.get()) == ("borrowed", "")


@pytest.mark.parametrize("mode", [eager, recording])
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"key": "k" * 256}, "key has 261 bytes"),
        ({"needs": ["n" * 3000]}, "needs has 3000 bytes"),
        ({"max_starts": 1, "period": 400 * 86_400}, "366 days"),
    ],
)
def test_options_are_checked_as_in_a_real_submission(
    app: pinfold.App, mode: Any, options: dict[str, Any], message: str
) -> None:
    task = app.remote("mail", **options)
    with mode(app) as jobs, pytest.raises(pinfold.InvalidArgumentError, match=message):
        task.submit()
    assert not jobs


def test_invalid_job_rejects_its_whole_batch(app: pinfold.App) -> None:
    task = app.remote("mail", key=lambda to: to)
    with recording(app) as jobs, pytest.raises(pinfold.InvalidArgumentError, match="key has"):
        task.submit_many([("a",), ("k" * 300,)])
    assert not jobs


def test_handlers_of_several_threads_run_at_once(app: pinfold.App) -> None:
    everyone = threading.Barrier(4, timeout=30)
    shared = app.task(lambda: 0, name="shared", key="one")

    @app.task
    def meet() -> tuple[int, str]:
        everyone.wait()
        return threading.get_ident(), shared.submit().id

    def submit(_: int) -> str:
        thread, id = meet.submit().result()
        assert thread == threading.get_ident()
        return id

    with eager(app) as jobs, ThreadPoolExecutor(4) as threads:
        assert len(set(threads.map(submit, range(4)))) == 1
    assert len(jobs) == 5


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_forked_child_continues_with_a_copy_of_the_queue(app: pinfold.App) -> None:
    double, has_forked = app.task(lambda x: 2 * x, name="double"), threading.Event()

    def keep_the_queue_busy() -> None:
        while not has_forked.is_set():
            app.counts()

    with eager(app) as jobs, ThreadPoolExecutor(1) as threads:
        first, busy = double.submit(1), threads.submit(keep_the_queue_busy)
        if (child := os.fork()) == 0:
            status = 0
            try:
                status = double.submit(first.output).result()
            finally:
                os._exit(status)
        has_forked.set()
        busy.result()
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 4
        assert len(jobs) == len(app.jobs()) == 1


def test_running_eager_job_reports_progress_and_is_cancelled(app: pinfold.App) -> None:
    seen = []

    @app.task
    def work() -> str:
        running = pinfold.current_task()
        job = app.job(running.id)
        running.report({"step": 1})
        seen.extend([job.progress(), job.cancel("enough"), running.is_cancelled])
        return "discarded"

    with eager(app), pytest.raises(pinfold.JobFailedError, match="was cancelled: enough"):
        work.submit().result()
    assert seen == [{"step": 1}, True, True]


def test_input_that_does_not_fit_fails_the_job_and_not_its_submission(app: pinfold.App) -> None:
    error = ValueError("broken")

    @app.task
    def double(number: int) -> int:
        raise error

    with eager(app) as jobs:
        unfit = double.submit(app.task(lambda: "text", name="text").submit().output)
        assert (unfit.info().state, jobs[1].args) == ("failed", ("text",))
        with pytest.raises(pinfold.JobFailedError, match=r"input .* failed") as failed:
            double.submit(double.submit(1).output).result()
    assert failed.value.__cause__ is error


def test_each_job_of_an_eager_batch_ends_before_the_next_is_stored(app: pinfold.App) -> None:
    attempts = []

    @app.task(max_attempts=2)
    def flaky(name: str) -> None:
        attempts.append((name, len(jobs)))
        raise ConnectionError

    with eager(app) as jobs:
        flaky.submit_many([("a",), ("b",)])
        app.pause()
        flaky.submit_many([("c",), ("d",)])
        app.resume()
    assert attempts == [*zip("aabbccdd", [1, 1, 2, 2, 4, 4, 4, 4], strict=True)]


def test_strict_eager_mode_raises_the_failure_that_remains(app: pinfold.App) -> None:
    errors = [pinfold.Fatal("repaired"), pinfold.Fatal("broken")]

    @app.task
    def charge() -> None:
        if errors:
            raise errors.pop(0)

    with pytest.raises(pinfold.JobFailedError, match="broken"), eager(app, strict=True):
        repaired, _ = charge.submit(), charge.submit()
        assert repaired.retry()
    with eager(app, strict=True):
        assert app.remote("other").submit().cancel()
    assert app._test_queue is None


PROJECT = """
import pinfold, pytest

pytest_plugins = ["pinfold.pytest_plugin"]

@pytest.fixture
def divide(pinfold_eager):
    app = pinfold.App("/shop")
    pinfold_eager(app, strict=True)
    return app.task(lambda by: 1 / by, name="divide")

@pytest.mark.parametrize("by", [1, 0])
def test_divide(divide, by):
    divide.submit(by)
"""


@pytest.mark.extended
def test_strict_fixture_fails_the_test_of_an_app_that_a_fixture_creates(tmp_path: Path) -> None:
    (tmp_path / "test_project.py").write_text(PROJECT)
    # Register the plugin as an installed package does.
    settings = (Path(__file__).parents[2] / "pyproject.toml").read_text()
    [name] = re.findall(r'^"?([\w.]+)"? = "pinfold.pytest_plugin"', settings, re.MULTILINE)
    (info := tmp_path / "project-1.dist-info").mkdir()
    (info / "METADATA").write_text("Name: project\nVersion: 1\n")
    (info / "entry_points.txt").write_text(f"[pytest11]\n{name} = pinfold.pytest_plugin\n")
    command = [sys.executable, "-m", "pytest", "-q"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert re.search(r"ZeroDivisionError(?s:.*)1 failed, 1 passed", done.stdout), done.stderr
