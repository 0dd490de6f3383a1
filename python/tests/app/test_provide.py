"""Tests the parts of `provide` that belong to Python. The shared job cases test its rules."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import pinfold
import pinfold.asyncio

PATIENCE = 60.0
READ_AND_DELETE = 1 + 8


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/app", hosts)
    yield app
    app.close()


async def test_cancelled_work_keeps_its_item_until_the_handler_has_returned(
    app: pinfold.App, hosts: str
) -> None:
    started, finishing, events = asyncio.Event(), asyncio.Event(), []

    @app.task(needs=lambda shard: [shard], max_attempts=1)
    async def store(shard: str) -> None:
        started.set()
        await finishing.wait()
        events.append(f"stored in {shard}")

    async def own(shard: str, hold: pinfold.Hold) -> None:
        # This callback follows the one that cancels the work.
        hold.on_lost(lambda _: asyncio.get_running_loop().call_later(0.1, finishing.set))
        try:
            await worker.provide_async(shard, hold, grace=PATIENCE)
        finally:
            events.append(f"closed {shard}")

    async with app.worker() as worker, pinfold.asyncio.Client(hosts) as client:
        member = await pinfold.asyncio.partitioner(client, "/shards", "a", ["s1"])
        run = asyncio.create_task(member.run(own))
        job = await store.submit_async("s1")
        await started.wait()
        member.stop()
        await run
        await job.result_async(PATIENCE)
    assert events == ["stored in s1", "closed s1"]


async def test_cancellation_withdraws_the_ability_of_a_hold_that_lasts(
    app: pinfold.App, hosts: str
) -> None:
    started, attempts = asyncio.Event(), []

    @app.task(needs=["s1"])
    async def store() -> None:
        attempts.append(pinfold.current_task().attempt)
        started.set()
        if len(attempts) == 1:
            await asyncio.Event().wait()

    async with app.worker() as worker, pinfold.asyncio.Client(hosts) as client:
        hold = await pinfold.asyncio.Lock(client, "/lock").acquire()
        providing = asyncio.create_task(worker.provide_async("s1", hold, grace=0.05))
        job = await store.submit_async()
        await started.wait()
        while not providing.done():
            providing.cancel()
            await asyncio.sleep(0.005)
        assert providing.cancelled()
        assert hold.held

        providing = asyncio.create_task(worker.provide_async("s1", hold))
        await job.result_async(PATIENCE)
        await hold.release()
        await providing
    assert attempts == [1, 1]


def test_closing_the_client_of_the_hold_cancels_the_handler(app: pinfold.App, hosts: str) -> None:
    started = threading.Event()

    @app.task(needs=["s1"])
    def store() -> None:
        started.set()
        pinfold.current_task().wait_cancelled()

    with app.worker() as worker, ThreadPoolExecutor() as pool, pinfold.Client(hosts) as client:
        member = pinfold.partitioner(client, "/shards", "a", ["s1"])
        run = pool.submit(member.run, lambda shard, hold: worker.provide(shard, hold, grace=3600))
        store.submit()
        assert started.wait(PATIENCE)
        client.close()
        run.result(PATIENCE)


def test_leader_receives_the_error_of_its_failed_worker(app: pinfold.App, hosts: str) -> None:
    ping = app.task(lambda: None, name="ping", needs=["leader"])
    with app.worker() as worker, ThreadPoolExecutor() as pool, pinfold.Client(hosts) as client:
        election = pinfold.LeaderElection(client, "/leader")
        run = pool.submit(election.run, lambda term: worker.provide("leader", term))
        ping.submit().result(PATIENCE)

        # The master loses its znode, and may not create another.
        [candidate] = client.get_children("/app/master").names
        client.set_acl("/app/master", [pinfold.Acl(READ_AND_DELETE, "world", "anyone")])
        client.delete(f"/app/master/{candidate}")
        with pytest.raises(pinfold.NoAuthError):
            run.result(PATIENCE)


def test_invalid_arguments_are_rejected(app: pinfold.App, hosts: str) -> None:
    app.task(lambda: None, name="ping")
    worker = app.worker()
    with pinfold.Client(hosts) as client, pinfold.Lock(client, "/lock").hold() as hold:
        with pytest.raises(pinfold.InvalidStateError):
            worker.provide("s1", hold)
        with worker:
            with pytest.raises(TypeError, match="hold must be"):
                worker.provide("s1", client)  # type: ignore[arg-type]
            with pytest.raises(TypeError, match="ability"):
                worker.provide(7, hold)  # type: ignore[arg-type]
            with pytest.raises(ValueError, match="grace"):
                worker.provide("s1", hold, grace=-1)


def test_needs_function_receives_defaults_and_keywords(app: pinfold.App, hosts: str) -> None:
    @app.task(needs=lambda shard, copy: [f"{shard}/{copy}"])
    def store(shard: str, copy: int = 1) -> None:
        pass

    with app.worker() as worker, pinfold.Client(hosts) as client, ThreadPoolExecutor() as pool:
        with pinfold.Lock(client, "/lock").hold() as hold:
            pool.submit(worker.provide, "s1/1", hold)
            other = store.submit("s1", copy=2)
            store.submit(shard="s1").result(PATIENCE)
        assert other.info().state == "waiting"
