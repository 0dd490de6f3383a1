"""Tests of calls that are cancelled at random times. Set PINFOLD_CANCELS=10000 for a longer run."""

from __future__ import annotations

import asyncio
import gc
import itertools
import os
import random
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conftest import Flavour, settle

import pinfold

COUNT = int(os.environ.get("PINFOLD_CANCELS", "100"))
"""The number of calls in each test. About half of them are cancelled."""
CALLERS = 10
ITEMS = min(COUNT, 200)
"""The number of items queued at a time. It is capped because each consumer lists all items."""

pytestmark = pytest.mark.timeout(120 + COUNT // 10)


async def cancel_randomly(
    flavour: Flavour, call: Callable[[float | None], Any], count: int = COUNT
) -> list[Any]:
    """Makes ``count`` concurrent calls, cancels some and returns the results of the rest.

    The asyncio client is tested by cancelling tasks, and the synchronous client with short
    timeouts.
    """
    results: list[Any] = []
    cancelled: list[BaseException] = []
    numbers = iter(range(count))

    def in_thread() -> None:
        for _ in numbers:
            try:
                # A timeout of 1 microsecond expires before any server can respond.
                results.append(call(random.choice((None, 1e-6, random.random() / 100))))
            except pinfold.CallTimeoutError as error:
                cancelled.append(error)

    async def in_task() -> None:
        for _ in numbers:
            task = asyncio.ensure_future(call(None))
            # No server can respond within one iteration of the event loop.
            turns = random.choice((0, 1, random.randrange(50)))
            for _ in range(turns) or itertools.count():
                if task.done():
                    break
                await asyncio.sleep(0)
            task.cancel()
            try:
                results.append(await task)
            except asyncio.CancelledError as error:
                cancelled.append(error)

    if flavour.module is pinfold:
        with ThreadPoolExecutor(CALLERS) as threads:
            for future in [threads.submit(in_thread) for _ in range(CALLERS)]:
                future.result()
    else:
        await asyncio.gather(*[in_task() for _ in range(CALLERS)])
    assert len(results) + len(cancelled) == count
    assert results
    assert cancelled
    return results


@pytest.mark.extended_except("asyncio")
async def test_cancelled_takes_neither_lose_nor_duplicate_items(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        queue, others = (flavour.module.Queue(one, "/queue") for one in (client, other))
        for _ in range(0, COUNT, ITEMS):
            items = [b"%d" % number for number in range(ITEMS)]
            await settle(others.put_many(items))
            taken = await cancel_randomly(flavour, queue.take, ITEMS)
            while (item := await settle(others.try_take())) is not None:
                taken.append(item)
            assert sorted(item.data for item in taken) == sorted(items)


@pytest.mark.extended_except("sync")
async def test_cancelled_acquires_do_not_block_the_lock(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        lock = flavour.module.Lock(client, "/lock")
        holders: list[object] = []

        def hold(timeout: float | None) -> None:
            with lock.hold(timeout=timeout) as held:
                holders.append(held)
                assert holders == [held]
                holders.remove(held)

        async def hold_in_task(_: float | None) -> None:
            async with lock.hold() as held:
                holders.append(held)
                assert holders == [held]
                holders.remove(held)

        await cancel_randomly(flavour, hold if flavour.module is pinfold else hold_in_task)
        theirs = await settle(flavour.module.Lock(other, "/lock").acquire(timeout=30))
        assert len(await settle(lock.participants())) == 1
        await settle(theirs.release())


class Callback:
    """A watch callback that fails if it is called twice. Instances support weak references."""

    calls = 0

    def __call__(self, _: pinfold.WatchEvent) -> None:
        self.calls += 1
        assert self.calls == 1


async def test_watch_callbacks_run_at_most_once_and_are_freed(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    alive: weakref.WeakSet[Callback] = weakref.WeakSet()
    async with flavour.open(hosts) as client:

        def watched(timeout: float | None) -> Any:
            callback = Callback()
            alive.add(callback)
            return client.exists("/a", watch=callback, timeout=timeout)

        await cancel_randomly(flavour, watched)
        assert alive
        await settle(client.create("/a"))
        while alive:
            await settle(client.sync("/a"))
            gc.collect()
        await settle(client.delete("/a"))
    assert "raised" not in caplog.text
