"""Tests when a handler starts, when it uses an attempt, and when it frees its slot."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from conftest import Flavour, settle

import pinfold
import pinfold.asyncio


class Abort(BaseException):
    """An exception that ``except Exception`` does not catch."""


@pytest.fixture
def queue(hosts: str) -> Iterator[pinfold.TaskQueue]:
    """A queue whose master allows one attempt for each task."""
    with pinfold.Client(hosts) as client, pinfold.Master(client, "/app", max_attempts=1):
        yield pinfold.TaskQueue(client, "/app")


async def failure_of(queue: pinfold.TaskQueue, task: str) -> str:
    """Waits for ``task`` to become a dead letter, without blocking the event loop."""
    with pytest.raises(pinfold.TaskFailedError) as raised:
        await asyncio.to_thread(queue.result, task, timeout=60)
    return str(raised.value)


def test_threaded_worker_runs_coroutine_functions(hosts: str, queue: pinfold.TaskQueue) -> None:
    async def reverse(assignment: pinfold.Assignment) -> bytes:
        await asyncio.sleep(0)
        return assignment.payload[::-1]

    async def double(number: int) -> int:
        await asyncio.sleep(0)
        return number * 2

    with pinfold.Client(hosts) as client:
        worker = pinfold.Worker(client, "/app", handler=reverse)
        worker.json_task(double, name="double")
        with worker:
            assert queue.result(queue.submit(b"abc"), timeout=60).result == b"cba"
            assert queue.result_json(queue.submit_json(21, name="double"), timeout=60) == 42


async def test_coroutine_handler_awaits_progress_and_is_cancelled_with_its_task(
    flavour: Flavour, hosts: str, queue: pinfold.TaskQueue
) -> None:
    async def handler(assignment: Any) -> None:
        await assignment.progress(b"started")
        if assignment.payload == b"endless":
            await asyncio.Event().wait()

    async with flavour.open(hosts) as client:
        await settle(flavour.module.Worker(client, "/app", handler=handler).start())
        endless, short = queue.submit_many([b"endless", b"short"])
        with queue.progress(endless) as reports:
            assert await asyncio.to_thread(reports.next, 60)
        assert queue.cancel(endless)
        # The worker has one slot, so this task can only run once the first handler has ended.
        await asyncio.to_thread(queue.result, short, timeout=60)


@pytest.mark.parametrize("thrown", [Abort, GeneratorExit])
async def test_base_exception_fails_the_attempt(
    flavour: Flavour, hosts: str, queue: pinfold.TaskQueue, thrown: type[BaseException]
) -> None:
    def handler(_: pinfold.Assignment) -> None:
        raise thrown

    async with flavour.open(hosts) as client:
        await settle(flavour.module.Worker(client, "/app", handler=handler).start())
        assert thrown.__name__ in await failure_of(queue, queue.submit(b""))


@pytest.mark.parametrize("awaits", [True, False])
async def test_handler_that_cancels_itself_fails_the_attempt(
    hosts: str, queue: pinfold.TaskQueue, awaits: bool
) -> None:
    async def handler(_: pinfold.Assignment) -> None:
        task = asyncio.current_task()
        assert task is not None
        task.cancel()
        if awaits:
            await asyncio.Event().wait()

    module = pinfold.asyncio
    async with module.Client(hosts) as client, module.Worker(client, "/app", handler=handler):
        assert "CancelledError" in await failure_of(queue, queue.submit(b""))


def test_base_exception_in_a_claim_block_fails_the_attempt(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        queue = pinfold.TaskQueue(client, "/app")
        task = queue.submit(b"", max_attempts=1)
        with pytest.raises(Abort), queue.claim():
            raise Abort
        assert queue.status(task).state == "dead"


async def test_closing_the_client_during_a_claim_uses_no_attempt(hosts: str) -> None:
    with pinfold.Client(hosts) as observer:
        queue = pinfold.TaskQueue(observer, "/app")
        task = queue.submit(b"", max_attempts=1)
        is_assigned = threading.Event()
        observer.exists(f"/app/assign/w/{task}", watch=lambda _: is_assigned.set())
        async with pinfold.asyncio.Client(hosts) as client:
            claiming = asyncio.ensure_future(pinfold.asyncio.TaskQueue(client, "/app").claim("w"))
            await asyncio.sleep(0)
            # The event loop is blocked here, so the caller cannot receive the claim.
            assert is_assigned.wait(30)
            claiming.cancel()
        with queue.claim("other", timeout=30) as claim:
            assert (claim.task, claim.attempt) == (task, 1)
            claim.complete(b"")


async def test_handler_that_closes_its_client_uses_an_attempt(
    flavour: Flavour, hosts: str, queue: pinfold.TaskQueue
) -> None:
    async with flavour.open(hosts) as client:
        worker = flavour.module.Worker(client, "/app", handler=lambda _: client.close())
        await settle(worker.start())
        await failure_of(queue, queue.submit(b""))


async def test_cancelled_handler_keeps_its_slot_until_it_returns(
    flavour: Flavour, hosts: str, queue: pinfold.TaskQueue
) -> None:
    started, may_return = threading.Event(), threading.Event()

    async def handler(_: Any) -> bytes:
        if started.is_set():
            return b"after" if may_return.is_set() else b"overlapping"
        try:
            started.set()
            await asyncio.to_thread(may_return.wait)
        finally:
            await asyncio.to_thread(may_return.wait)
        return b"cancelled"

    async with flavour.open(hosts) as client:
        await settle(flavour.module.Worker(client, "/app", "w", handler).start())
        try:
            first = queue.submit(b"")
            await asyncio.to_thread(started.wait)
            second = queue.submit(b"")
            queue.cancel(first)
            # The worker lowers its capacity once it has noticed that the slot is still occupied.
            while b'"capacity":0' not in (await settle(client.get("/app/workers/w"))).data:
                await settle(client.sync("/"))
        finally:
            may_return.set()
        assert (await asyncio.to_thread(queue.result, second, timeout=60)).result == b"after"


async def test_blocked_event_loop_starts_no_task(hosts: str, queue: pinfold.TaskQueue) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client, module.Worker(client, "/app", handler=print):
        claiming = module.TaskQueue(client, "/claimed").claim("blocked")
        await client.sync("/")
        # The rest of this block never yields to the event loop.
        with pinfold.Client(hosts) as other:
            claims = pinfold.TaskQueue(other, "/claimed")
            for each in (queue, claims):
                task = each.submit(b"", max_attempts=1)
                while each.status(task).state == "waiting":
                    other.sync("/")
            with pinfold.Worker(other, "/app", "healthy", lambda _: None):
                assert queue.drain(timeout=60).done == 1
            claim = claims.claim("healthy", timeout=60)
            assert claim.attempt == 1
            claim.complete(b"")
        task = await module.submit(client, "/claimed", b"")
        assert (await claiming).task == task


async def test_task_behind_a_blocking_handler_does_not_miss_its_deadline(
    hosts: str, queue: pinfold.TaskQueue
) -> None:
    async def both_complete() -> bool:
        first, second = queue.submit(b""), queue.submit(b"", start_to_close_ms=2_500)

        def block_until_second_finishes(assignment: pinfold.asyncio.Assignment) -> None:
            if assignment.task == first:
                with pinfold.Client(hosts) as other, pinfold.Worker(other, "/app", handler=print):
                    queue.result(second, timeout=60)

        async with pinfold.asyncio.Client(hosts) as client:
            handler = block_until_second_finishes
            await pinfold.asyncio.Worker(client, "/app", handler=handler, capacity=2).start()
            await asyncio.to_thread(queue.drain, timeout=60)
        return bool(queue.status(second).state == "done")

    # An overloaded machine can make the second task miss its deadline for real, so try again.
    assert await both_complete() or await both_complete() or await both_complete()


@pytest.mark.extended
def test_frequent_progress_is_coalesced(hosts: str, queue: pinfold.TaskQueue) -> None:
    def handler(assignment: pinfold.Assignment) -> bytes:
        for row in range(5_000):
            assignment.progress(b"%d" % row)
        # The newest report is written even if no other follows.
        with queue.progress(assignment.task) as reports:
            next(report for report in reports if report.payload == b"4999")
        return b"%d" % (client.set("/clock", b"").mzxid - before)

    with pinfold.Client(hosts) as client, pinfold.Worker(client, "/app", handler=handler):
        before = client.create("/clock").stat.mzxid
        writes = int(queue.result(queue.submit(b""), timeout=60).result)
        assert writes < 2_500


def test_frequent_progress_is_coalesced_on_a_slow_link(
    pinfold_server: pinfold.Server, pinfold_client: pinfold.Client
) -> None:
    queue = pinfold.TaskQueue(pinfold_client, "/app")
    task = queue.submit(b"")
    with queue.claim("w") as claim:
        # Each write then takes longer than the interval at which calls may wait for theirs.
        pinfold_server.delay_link(60)
        for row in range(100):
            claim.progress(b"%d" % row)
        pinfold_server.restore_link()
        assert pinfold_client.get(f"/app/progress/{task}").stat.version < 50
