"""Tests of the methods that manage the jobs of one task."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import threading
from collections.abc import Iterator
from contextlib import closing, nullcontext
from typing import Any

import pytest
from job_fixtures import Mode, echo, failure
from polling import wait_until

import pinfold
from pinfold import testing


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/by-task", hosts)
    yield app
    app.close()


@pytest.fixture(params=["server", "eager"])
def running(request: pytest.FixtureRequest) -> Mode:
    return testing.eager if request.param == "eager" else pinfold.App.worker


@pytest.fixture(params=["server", "recording"])
def idle(request: pytest.FixtureRequest) -> Mode:
    """Keeps the jobs of an application without running them."""
    return testing.recording if request.param == "recording" else nullcontext


def states(task: pinfold.RemoteTask[..., Any]) -> dict[str, int]:
    counts = dataclasses.asdict(task.counts())
    return {name: count for name, count in counts.items() if count and name != "workers"}


def test_worker_stores_the_aliases_for_operators(app: pinfold.App, hosts: str) -> None:
    app.task(echo, aliases=["former"])
    with app.worker(), pinfold.Client(hosts) as client:
        assert json.loads(client.get("/by-task/aliases")[0]) == {"renamed": {"former": "echo"}}


def test_pause_by_an_operator_with_a_private_acl_takes_effect(app: pinfold.App, hosts: str) -> None:
    held, other = app.task(echo, name="held"), app.task(echo)
    auth = [("digest", b"operator:secret")]
    operator = pinfold.App(app.root, hosts, auth=auth, default_acl=pinfold.CREATOR_ACL)
    with closing(operator), app.worker():
        assert other.submit(1).result() == 1
        operator.remote("held").pause()
        job = held.submit(2)
        assert other.submit(3).result() == 3
        assert job.info().waits_for == "held is paused"
        held.set_limit(max_running=1)
        held.resume()
        assert job.result() == 2


def test_pause_by_an_operator_without_a_default_acl_stays_protected(hosts: str) -> None:
    auth = [("digest", b"shop:secret")]
    team = pinfold.App("/protected", hosts, auth=auth, default_acl=pinfold.CREATOR_ACL)
    operator, stranger = pinfold.App(team.root, hosts, auth=auth), pinfold.App(team.root, hosts)
    with closing(team), closing(operator), closing(stranger):
        team.remote("charge").submit()
        operator.remote("charge").pause()
        with pytest.raises(pinfold.NoAuthError):
            stranger.remote("charge").resume()
        assert team.remote("charge").counts().is_paused


def test_aliases_share_the_limit_of_their_task(app: pinfold.App) -> None:
    may_end = threading.Event()
    hold, other = app.task(lambda: may_end.wait(), name="hold", aliases=["former"]), app.task(echo)
    hold.set_limit(max_running=1)
    jobs = [app.remote("former").submit(), hold.submit()]
    with app.worker():
        try:
            assert other.submit(1).result() == 1
            wait_until(lambda: states(hold) == {"waiting": 1, "running": 1})
            assert jobs[1].info().waits_for == "hold has reached its limit of 1 running"
        finally:
            may_end.set()
        assert [it.result() for it in jobs] == [True, True]


def test_one_of_many_concurrent_submits_creates_the_job(app: pinfold.App, hosts: str) -> None:
    rival = pinfold.App(app.root, hosts, session_timeout_ms=20_000)
    tasks = [it.remote("once", key="k") for it in (app, rival)]

    async def submit() -> list[pinfold.Job[Any]]:
        return await asyncio.gather(*(it.submit_async() for it in tasks * 10))

    assert [it.existed for it in asyncio.run(submit())].count(False) == 1
    rival.close()


def test_later_attempt_learns_that_its_job_existed(app: pinfold.App, running: Mode) -> None:
    part, seen = app.task(echo), []

    @app.task(submit_once=True, initial_backoff=0)
    def parent() -> None:
        seen.append(part.submit(1).existed)
        if len(seen) == 1:
            raise ConnectionError

    with running(app):
        parent.submit().result()
    assert seen == [False, True]


def test_purge_deletes_one_state_of_one_task(app: pinfold.App, idle: Mode) -> None:
    task, other = app.task(echo, name="task", key=str), app.task(echo)
    with idle(app):
        assert (task.purge("failed"), states(task)) == (0, {})
        task.submit("waiting")
        task.options(delay=3600).submit("delayed")
        task.options(after=[other.submit(0)]).submit("blocked")
        task.submit("cancelled").cancel()
        left = dict.fromkeys(["cancelled", "waiting", "delayed", "blocked"], 1)
        assert (task.purge("failed"), task.purge("done"), states(task)) == (0, 0, left)
        for state in [*left]:
            assert task.purge(state) == left.pop(state)
            assert (task.find(state), states(task)) == (None, left)
        assert states(other) == {"waiting": 1}
        assert not task.submit("waiting").existed


def test_purge_fails_the_jobs_that_wait_for_its_jobs(app: pinfold.App, running: Mode) -> None:
    first, second = app.task(echo, name="first"), app.task(echo)
    with running(app):
        first.pause()
        dependent = second.submit((purged := first.submit(1)).output)
        assert first.purge("waiting") == 1
        assert purged.id in failure(dependent).reason


def test_asyncio_forms_end_a_backoff(app: pinfold.App) -> None:
    @app.task(initial_backoff=3600, key="k")
    def flaky() -> int:
        if (attempt := pinfold.current_task().attempt) < 3:
            raise ConnectionError
        return attempt

    async def main() -> None:
        job = await flaky.submit_async()
        await asyncio.to_thread(wait_until, lambda: flaky.counts().delayed)
        await flaky.pause_async()
        await flaky.set_limit_async(max_starts=10, period=60)
        assert await job.run_now_async()
        assert (await flaky.counts_async()).is_paused
        await flaky.resume_async()
        await asyncio.to_thread(wait_until, lambda: flaky.counts().delayed)
        assert await flaky.run_delayed_async(error_type="ConnectionError") == 1
        found = await flaky.find_async("k")
        assert found is not None
        assert await found.result_async() == 3
        assert (await flaky.retry_failed_async(), await flaky.purge_async("done")) == (0, 1)

    with app.worker():
        asyncio.run(main())


def test_invalid_arguments_are_rejected(app: pinfold.App, idle: Mode) -> None:
    task: Any = app.task(echo)
    with idle(app):
        for call, message in [
            (lambda: task.purge("dead"), "state is 'dead', but must be one of waiting"),
            (lambda: task.set_limit(0), "max_running is 0"),
            (lambda: task.set_limit(max_starts=5), "must be set together"),
            (lambda: task.set_limit(period=5), "must be set together"),
            (lambda: task.find(None), "must not be None"),
        ]:
            with pytest.raises(ValueError, match=message):
                call()
        with pytest.raises(TypeError, match="error_type must be the name of a class"):
            task.retry_failed(error_type=ValueError)
