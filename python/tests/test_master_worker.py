"""Master, workers and their tasks, as Python shows them; what they do is tested with the core."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio
from pinfold import RecipeEventKind


async def test_queue_without_a_master(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/queue")
        task = await settle(queue.submit(b"one"))
        claim = await settle(queue.claim("w"))
        assert (claim.task, claim.payload, claim.attempt) == (task, b"one", 1)
        token = claim.token
        await settle(claim.release())
        claim = await settle(queue.claim("w"))
        assert claim.token > token > 0
        await settle(claim.complete(b"ONE"))
        result = await settle(queue.result(task))
        assert (result.task, result.worker, result.result) == (task, "w", b"ONE")
        failing = await settle(queue.submit(b"two"))
        for attempt in (1, 2, 3):
            claim = await settle(queue.claim("w"))
            assert (claim.task, claim.attempt) == (failing, attempt)
            await settle(claim.fail("no good"))
        error = await refused(lambda: queue.result(failing), pinfold.TaskFailedError)
        assert "no good" in str(error)
        counts = await settle(queue.counts())
        assert (counts.waiting, counts.assigned, counts.done, counts.dead) == (0, 0, 1, 1)


async def test_master_and_workers(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    events = flavour.stream()
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        master = module.Master(client, "/app", "m", on_event=events.put)
        await settle(master.start())
        worker = module.Worker(other, "/app", "w", lambda task: task.payload.upper(), capacity=4)
        await settle(worker.start())
        queue = module.TaskQueue(client, "/app")
        tasks = [await settle(module.submit(client, "/app", b"t%d" % n)) for n in range(50)]
        results = [await settle(queue.result(task)) for task in tasks]
        assert [result.result for result in results] == [b"T%d" % n for n in range(50)]
        assert {result.worker for result in results} == {"w"}
        seen: set[RecipeEventKind] = set()
        while seen < {RecipeEventKind.MASTER_ELECTED, RecipeEventKind.TASK_COMPLETED}:
            seen.add((await settle(events.next())).kind)
        await settle(worker.stop())
        await settle(master.stop())
        await settle(worker.wait())
        await settle(master.wait())


async def test_a_handler_that_raises_fails_the_task(flavour: Flavour, hosts: str) -> None:
    module = flavour.module

    def handler(assignment: Any) -> bytes:
        raise ValueError(f"attempt {assignment.attempt}")

    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app", "m", max_attempts=2)
        worker = module.Worker(client, "/app", "w", handler)
        await settle(master.start())
        await settle(worker.start())
        task = await settle(module.submit(client, "/app", b""))
        queue = module.TaskQueue(client, "/app")
        error = await refused(lambda: queue.result(task), pinfold.TaskFailedError)
        assert "ValueError: attempt 2" in str(error)
        await settle(worker.stop())
        await settle(master.stop())


async def test_a_second_start_is_refused(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        theirs = await settle(module.Worker(other, "/app", "w", lambda _: None).start())
        worker = module.Worker(client, "/app", "w", lambda _: None)
        # What has not started may be tried again.
        await refused(lambda: worker.start(timeout=0.01), pinfold.CallTimeoutError)
        await settle(theirs.stop())
        await settle(worker.start())
        await settle(worker.stop())
        with pytest.raises(RuntimeError, match="create a new instance"):
            worker.start()


async def test_a_start_that_was_cancelled_may_be_tried_again(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client:
        worker = module.Worker(client, "/app", "w", lambda _: None)
        starting = worker.start()

        async def wait() -> None:
            await starting

        waiting = asyncio.ensure_future(wait())
        # It has started, and the task has not had its turn.
        starting.add_done_callback(lambda _: waiting.cancel())
        with pytest.raises(asyncio.CancelledError):
            await waiting
        async with worker:
            pass
        # Nobody has the name any more.
        async with module.Worker(client, "/app", "w", lambda _: None):
            pass


async def test_a_coroutine_handler(hosts: str) -> None:
    module = pinfold.asyncio
    gate = asyncio.Event()

    async def handler(assignment: pinfold.Assignment) -> bytes:
        await gate.wait()
        return assignment.payload * 2

    async with (
        module.Client(hosts) as client,
        module.Master(client, "/app", "m"),
        module.Worker(client, "/app", "w", handler, capacity=8),
    ):
        tasks = await asyncio.gather(*(module.submit(client, "/app", b"x") for _ in range(8)))
        queue = module.TaskQueue(client, "/app")
        results = [queue.result(task) for task in tasks]
        gate.set()
        assert [result.result for result in await asyncio.gather(*results)] == [b"xx"] * 8


def test_handlers_of_a_synchronous_worker_run_on_its_threads(hosts: str) -> None:
    names: list[str] = []

    def handler(assignment: pinfold.Assignment) -> bytes:
        names.append(threading.current_thread().name)
        return b""

    with (
        pinfold.Client(hosts) as client,
        pinfold.Master(client, "/app", "m"),
        pinfold.Worker(client, "/app", "w", handler, capacity=2),
    ):
        queue = pinfold.TaskQueue(client, "/app")
        for task in [queue.submit(b"") for _ in range(10)]:
            queue.result(task)
    assert len(names) == 10
    assert all(name.startswith("pinfold-w") for name in names)
