"""Queues, as Python shows them; what they do is tested with the core."""

from __future__ import annotations

import asyncio

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio
from pinfold import MultiOp, _native


async def test_first_in_first_out(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client:
        queue = module.Queue(client, "/queue")
        assert await settle(queue.try_take()) is None
        await refused(lambda: queue.take(timeout=0.001), pinfold.CallTimeoutError)
        await settle(queue.put(b"a"))
        await settle(queue.put_many([b"b", b"c"]))
        assert await settle(queue.length()) == 3
        first = await settle(queue.take())
        assert (first.data, first.priority) == (b"a", 100)
        assert (await settle(queue.peek())).data == b"b"
        await settle(queue.put_back(first))
        await refused(lambda: queue.put_back(first), pinfold.NodeExistsError)
        assert [(await settle(queue.take(5))).data for _ in range(3)] == [b"a", b"b", b"c"]
        assert await settle(queue.peek()) is None


async def test_by_priority(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.PriorityQueue(client, "/queue")
        await settle(queue.put(b"low", 200))
        await settle(queue.put_many([b"high", b"next"], 0))
        taken = [await settle(queue.take()) for _ in range(3)]
        assert [item.data for item in taken] == [b"high", b"next", b"low"]
        error = await refused(lambda: queue.put(b"", 1000), pinfold.InvalidArgumentError)
        assert "999" in str(error)


async def test_an_item_stays_until_it_is_done(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        ours, theirs = module.LockingQueue(client, "/queue"), module.LockingQueue(other, "/queue")
        await settle(ours.put(b"late"))
        await settle(ours.put_many([b"soon"], priority=1))
        item = await settle(ours.consume())
        assert (item.data, item.priority, item.held) == (b"soon", 1, True)
        assert (await settle(theirs.peek())).data == b"late"
        late = await settle(theirs.consume(timeout=30))
        assert late.token > item.token
        assert await settle(theirs.try_consume()) is None
        await settle(late.release())
        await settle(item.write([MultiOp.create("/began")]))
        await settle(item.complete([MultiOp.create("/done", b"1"), MultiOp.delete("/began")]))
        assert not item.held
        assert (await settle(client.get("/done"))).data == b"1"
        assert await settle(ours.length()) == 1
        late = await settle(theirs.consume())
        error = await refused(
            lambda: late.complete([MultiOp.create("/new"), MultiOp.create("/done")]),
            pinfold.NodeExistsError,
        )
        assert error.op_index == 1
        # Given back, and lost by the one who has it next.
        again = await settle(ours.consume())
        assert again.data == b"late"
        await settle(other.delete(again.path))
        await refused(again.complete, pinfold.ClaimLostError)
        assert await settle(ours.length()) == 1


async def test_check_fails_once_another_consumer_has_the_item(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.LockingQueue(client, "/queue")
        await settle(queue.put(b"work"))
        first = await settle(queue.consume())
        await settle(first.release())
        second = await settle(queue.consume())
        await settle(client.multi([second.check()]))
        await refused(lambda: client.multi([first.check()]), pinfold.NoNodeError)


async def test_an_item_whose_completion_is_misused_is_still_held(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.LockingQueue(client, "/queue")
        await settle(queue.put(b"work"))
        item = await settle(queue.consume())
        with pytest.raises(TypeError):
            await settle(item.complete(["no step"]))
        assert item.held
        await settle(item.complete())


def test_the_scope_of_an_item(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        queue = pinfold.LockingQueue(client, "/queue")
        queue.put(b"work")
        with pytest.raises(ValueError, match="no good"), queue.item():
            raise ValueError("no good")
        with queue.item(timeout=30) as item:
            assert item.data == b"work"
        assert queue.length() == 0


async def test_what_nobody_waits_for_is_put_back(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client, module.Client(hosts) as other:
        queue = module.Queue(client, "/queue")
        waiting = [queue.take() for _ in range(20)]
        for number, taker in enumerate(waiting):
            put = module.Queue(other, "/queue").put(b"%d" % number)
            if number % 2:
                await put
            taker.cancel()
            await put
        # Some were faster than their cancellation; the rest of the items is there.
        outcomes = await asyncio.gather(*waiting, return_exceptions=True)
        items = {one.data for one in outcomes if isinstance(one, pinfold.QueueItem)}
        while len(items) < len(waiting):
            item = await queue.take(timeout=20)
            assert item.data not in items
            items.add(item.data)


async def test_the_scope_of_an_item_in_a_coroutine(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client:
        queue = module.LockingQueue(client, "/queue")
        await queue.put(b"work")
        with pytest.raises(ValueError, match="no good"):
            async with queue.item():
                raise ValueError("no good")
        with pytest.raises(pinfold.ClaimLostError):
            async with queue.item() as item:
                await client.delete(item.path)
                await asyncio.Event().wait()
        async with queue.item():
            pass
        assert await queue.length() == 0


async def test_an_item_that_comes_for_a_cancelled_wait_is_put_back(hosts: str) -> None:
    module = pinfold.asyncio
    with pinfold.Client(hosts) as other:
        async with module.Client(hosts) as client:
            queue = module.Queue(client, "/queue")
            await queue.put(b"item")
            taking = queue.take()
            # The loop stands still until the item has come, and hears of the cancellation first.
            while pinfold.Queue(other, "/queue").length():
                pass
            taking.cancel()
            assert (await queue.take(timeout=20)).data == b"item"


@pytest.mark.parametrize("takers", [1, 2])
async def test_an_item_that_comes_with_a_cancellation(hosts: str, takers: int) -> None:
    async with pinfold.asyncio.Client(hosts) as client:
        queue = pinfold.asyncio.Queue(client, "/queue")
        await queue.put(b"a")
        taking = queue.take()

        async def take() -> bytes:
            data: bytes = (await taking).data
            return data

        cancelled, *others = [asyncio.ensure_future(take()) for _ in range(takers)]
        # The item is there, and the task has not had its turn.
        taking.add_done_callback(lambda _: cancelled.cancel())
        with pytest.raises(asyncio.CancelledError):
            await cancelled
        assert [await other for other in others] == [b"a"] * len(others)
        # Put back where nobody has it.
        while client._waiting:
            await client.sync("/")
        assert await queue.length() == 1 - len(others)


@pytest.mark.parametrize("order", ["cancelled, closed", "cancelled, told, closed", "closed first"])
async def test_an_item_for_nobody_goes_back_when_the_client_closes(hosts: str, order: str) -> None:
    module = pinfold.asyncio
    with pinfold.Client(hosts) as other:
        theirs = pinfold.Queue(other, "/queue")
        for _ in range(10):
            client = await module.Client(hosts).connect()
            theirs.put(b"item")
            taking = module.Queue(client, "/queue").take()
            # The loop stands still until the item has come.
            while theirs.length():
                pass
            if order == "closed first":
                closed = client.close()
                taking.cancel()
            else:
                taking.cancel()
                if "told" in order:
                    await asyncio.sleep(0)
                closed = client.close()
            await closed
            assert theirs.take(timeout=5).data == b"item"


async def test_an_item_for_nobody_leaves_the_rest_of_a_closing_client_to_its_callers(
    hosts: str,
) -> None:
    client = await pinfold.asyncio.Client(hosts).connect()
    queue = pinfold.asyncio.Queue(client, "/queue")
    await queue.put(b"item")
    # The loop stands still until the client is closed, and then finds everything in one batch.
    client._loop.remove_reader(client._fd)
    taking, waiting = queue.take(), pinfold.asyncio.Barrier(client, "/queue").wait()
    items = client._native.drain(1)
    while not items:
        items = client._native.drain(1)
    taking.cancel()
    closed = client.close()
    while items[-3] != _native.CLOSED:
        items += client._native.drain(1024)
    client._router.route(items)
    with pytest.raises(pinfold.ClosedError):
        await waiting
    await closed
