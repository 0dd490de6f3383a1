"""Tests of the methods that inspect and manage jobs, and of the lifetimes of keys."""

from __future__ import annotations

import asyncio
import dataclasses
import runpy
import threading
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest
from job_fixtures import EXAMPLES, Mode, echo, failure
from polling import wait_until

import pinfold
from pinfold import testing


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/managed", hosts)
    yield app
    app.close()


@pytest.fixture(params=["server", "eager"])
def running(request: pytest.FixtureRequest) -> Mode:
    return testing.eager if request.param == "eager" else pinfold.App.worker


def test_every_state_is_listed_and_counted(app: pinfold.App) -> None:
    has_started, may_end = threading.Event(), threading.Event()
    hold = app.task(lambda: has_started.set() or may_end.wait(), name="hold")
    task, divide = app.task(echo), app.task(lambda x: 1 / x, name="divide", max_attempts=1)
    with app.worker():
        jobs: dict[Any, pinfold.Job[Any]] = {
            "waiting": app.remote("absent").submit(),
            "delayed": task.options(delay=3600).submit(1),
            "running": (held := hold.submit()),
            "blocked": task.submit(held.output),
            "done": task.submit(value=[2]),
            "failed": divide.options(metadata={"request": "r1"}).submit(0),
            "cancelled": task.options(delay=3600).submit(3),
        }
        jobs["cancelled"].cancel("obsolete")
        has_started.wait()
        assert (jobs["done"].result(), failure(jobs["failed"]).error_type) == (
            [2],
            "ZeroDivisionError",
        )
        infos = {state: job.info() for state, job in jobs.items()}
        assert [it.state for it in infos.values()] == [it.state for it in app.jobs()] == [*jobs]
        for state, job in jobs.items():
            assert [it.id for it in app.jobs(state)] == [job.id]
        others = {"workers": 1, "is_paused": False, "is_estimate": False}
        assert dataclasses.asdict(app.counts()) == dict.fromkeys(jobs, 1) | others
        may_end.set()
    assert [it.attempts for it in infos.values()] == [0, 0, 1, 0, 1, 1, 0]
    done, failed, delayed = infos["done"], infos["failed"], infos["delayed"]
    assert (done.name, done.args, done.kwargs) == ("echo", (), {"value": [2]})
    assert done.submitted_at <= done.started_at <= done.finished_at
    assert delayed.due_at - delayed.submitted_at > timedelta(minutes=59)
    assert (failed.args, failed.metadata, failed.cause) == ((0,), {"request": "r1"}, "failed")
    assert failed.error_type in failed.trace
    assert (infos["cancelled"].reason, infos["cancelled"].error_type) == ("obsolete", "")
    assert infos["waiting"].waits_for == "no worker has the task absent"


def test_pages_are_full_and_follow_each_other(app: pinfold.App) -> None:
    rare = app.task(echo, aliases=["former"])
    first = app.remote("former").submit()
    common = app.remote("common").submit_many([()] * 1_100)
    last = rare.submit(1)
    common[5].cancel()
    assert [it.id for it in app.jobs(task=rare, limit=2)] == [first.id, last.id]
    assert [it.id for it in app.jobs(task=rare, newest_first=True)] == [last.id, first.id]
    assert app.jobs(task="echo", after=last.id) == []
    page = app.jobs(after=common[3].id, limit=3)
    assert [it.id for it in page] == [it.id for it in common[4:7]]
    page = app.jobs("waiting", after=common[6].id, limit=2, newest_first=True)
    assert [it.id for it in page] == [common[4].id, common[3].id]
    assert (app.counts().waiting, app.counts().cancelled) == (1_101, 1)


def test_unused_application_has_no_jobs(app: pinfold.App) -> None:
    assert (app.jobs(), app.counts().waiting) == ([], 0)
    job = app.job("t-0000000001")
    for method in (job.info, job.retry, job.forget):
        with pytest.raises(pinfold.NoNodeError, match="t-0000000001 does not exist"):
            method()
    for name, value in {"state": "dead", "limit": 0, "task": 5, "after": "7"}.items():
        with pytest.raises((ValueError, TypeError, pinfold.InvalidArgumentError)):
            app.jobs(**{name: value})


def test_pause_holds_jobs_and_forget_frees_the_key(app: pinfold.App, running: Mode) -> None:
    task = app.task(echo, key="only")
    with running(app):
        app.pause()
        job = task.submit("x" * 300)
        assert (app.counts().is_paused, job.info().state, job.forget()) == (True, "waiting", False)
        app.resume()
        assert job.result() == task.submit("other").result()
        assert job.forget()
        assert task.submit("other").result() == "other"
        with pytest.raises(pinfold.NoNodeError):
            job.info()


def test_progress_is_streamed_until_the_job_ends(app: pinfold.App) -> None:
    is_seen = threading.Semaphore(0)

    @app.task
    def count() -> None:
        for step in (0, None, {"left": 1}):
            pinfold.current_task().report(step)
            is_seen.acquire()

    async def follow() -> list[Any]:
        job = await count.submit_async()
        reports = [(it, is_seen.release())[0] async for it in job.watch_progress_async()]
        assert (await job.info_async()).state == "done"
        return reports

    with app.worker():
        job = count.submit()
        assert [(it, is_seen.release())[0] for it in job.watch_progress()] == [0, None, {"left": 1}]
        assert asyncio.run(follow()) == [0, None, {"left": 1}]
        assert list(job.watch_progress()) == []
    with pytest.raises(pinfold.CallTimeoutError):
        next(count.submit().watch_progress(timeout=0.05))


@pytest.mark.parametrize(("until", "jobs"), [("started", 3), ("finished", 2), ("deleted", 1)])
def test_key_lasts_as_long_as_asked(app: pinfold.App, running: Mode, until: Any, jobs: int) -> None:
    ids = set()

    @app.task(key="one", key_until=until)
    def refresh(is_first: bool) -> None:
        if is_first:
            ids.add((again := refresh.submit(False)).id)
            # The last submit must not find this job waiting.
            if again.id != pinfold.current_task().id:
                again.cancel()

    with running(app):
        app.pause()
        first = refresh.submit(True)
        assert refresh.submit(False).id == first.id
        app.resume()
        first.result()
        assert len(ids | {first.id, refresh.submit(False).id}) == jobs


def test_examples(hosts: str, running: Mode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PINFOLD_HOSTS", hosts)
    billing = runpy.run_path(str(EXAMPLES / "failed_jobs.py"))
    with running(billing["app"]):
        job = billing["charge"].submit(1)
        assert failure(job).error_type == "ConnectionError"
        wait_until(lambda: billing["app"].jobs("done", "alert"))
        billing["print_failures"]()
        billing["begin_outage"]()
        billing["gateway"]["is_up"] = True
        billing["retry_after_outage"]()
        assert job.result() is None
    search = runpy.run_path(str(EXAMPLES / "debounce.py"))
    with running(search["app"]):
        search["app"].pause()
        first = search["index"].submit("a", "one")
        assert search["index"].options(delay=0).submit("a", "two words").id == first.id
        search["app"].resume()
        assert first.result(timeout=4) == 2
        assert search["index"].submit("a", "later").id != first.id
    billing["app"].close()
    search["app"].close()


def test_job_fails_although_its_traceback_cannot_be_formatted(
    app: pinfold.App, monkeypatch: pytest.MonkeyPatch
) -> None:
    @app.task(max_attempts=1)
    def charge() -> None:
        raise ConnectionError("the gateway is down")

    def warn(*_: object) -> None:
        raise DeprecationWarning("the module has no loader")

    with monkeypatch.context() as patch, app.worker():
        patch.setattr("linecache.lazycache", warn)
        assert failure(charge.submit()).error_type == "ConnectionError"


def test_replacement_restarts_the_delay(app: pinfold.App) -> None:
    task = app.task(echo, key="one", replace=True, delay=60)
    before = task.submit(1).info()
    wait_until(lambda: task.submit(2).info().due_at > before.due_at + timedelta(seconds=0.05))
    assert [(it.id, it.args) for it in app.jobs()] == [(before.id, (2,))]
    with pytest.raises(pinfold.InvalidArgumentError, match="replace needs a key"):
        task.options(key=None).submit(1)
    with pytest.raises(pinfold.InvalidArgumentError, match="replace cannot be combined"):
        task.options(after=[before.id]).submit(1)


def test_jitter_spreads_the_retries(app: pinfold.App) -> None:
    task = app.task(lambda: 1 / 0, name="fail", initial_backoff=1000, backoff_jitter=0.5)
    with app.worker():
        task.submit_many([()] * 20)
        wait_until(lambda: app.counts().delayed == 20)
    delays = [(it.due_at - it.started_at).total_seconds() for it in app.jobs()]
    assert 499 < min(delays) < max(delays) - 100 < 960


@pytest.mark.parametrize(
    "options",
    [
        {"key_until": "start"},
        {"replace": 1},
        {"backoff_jitter": 2},
        {"after": "t-1"},
        {"after": [1]},
        {"on_failure": print},
        {"on_failure": pinfold.App("/other").remote("a")},
    ],
)
def test_invalid_option_is_named(app: pinfold.App, options: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError), match=f"task echo: {next(iter(options))}"):
        app.task(echo, **options)


def test_async_methods_list_retry_and_forget_jobs(app: pinfold.App) -> None:
    task = app.task(echo)
    kept, job = task.submit(1), task.submit(2)

    async def manage() -> None:
        assert [it.id for it in await app.jobs_async()] == [kept.id, job.id]
        assert [it.id for it in await app.jobs_async(limit=1, newest_first=True)] == [job.id]
        assert not await job.retry_async()
        assert not await job.forget_async()

        assert await job.cancel_async()
        assert [it.id for it in await app.jobs_async("cancelled")] == [job.id]
        assert await job.retry_async()
        assert (await job.info_async()).state == "waiting"

        assert await job.cancel_async()
        assert await job.forget_async()
        assert [it.id for it in await app.jobs_async()] == [kept.id]

    asyncio.run(manage())


def test_progress_async_returns_the_latest_report(app: pinfold.App) -> None:
    may_end = threading.Event()

    @app.task(name="report")
    def report() -> None:
        pinfold.current_task().report({"step": 1})
        may_end.wait()

    job = report.submit()
    assert asyncio.run(job.progress_async()) is None
    with app.worker():
        try:
            assert wait_until(lambda: asyncio.run(job.progress_async())) == {"step": 1}
        finally:
            may_end.set()


async def test_every_duration_can_be_a_timedelta(app: pinfold.App) -> None:
    minute, moment = timedelta(minutes=1), timedelta(milliseconds=10)
    task = app.task(lambda: pinfold.current_task().wait_cancelled(moment), name="wait")
    job = task.submit()
    with pytest.raises(pinfold.CallTimeoutError, match=r"within 0\.01 s"):
        job.result(timeout=moment)

    worker = app.worker().start()
    assert job.result(timeout=minute) is await job.result_async(timeout=minute) is False
    worker.stop(grace=minute)

    assert job.info(minute).state == (await job.status_async(minute)).state == "done"
    assert list(job.watch_progress(minute)) == []
    assert app.counts(minute).done == task.counts(minute).done == len(app.jobs(timeout=minute)) == 1
    assert app.schedules(minute) == []
    assert job.forget(minute)
