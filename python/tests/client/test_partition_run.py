"""Tests of ``Partitioner.run`` and the even division, on threads and on tasks."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import threading
import time
import traceback
from typing import Any

import pytest
from background_runs import start_run
from conftest import Flavour, settle
from polling import eventually

import pinfold
from pinfold import MultiOp

ITEMS = [str(number) for number in range(6)]


class Consumer:
    """A running member. Once told to stop, its work waits for ``may_end`` and writes once more."""

    def __init__(self, flavour: Flavour, member: Any) -> None:
        self.member = member
        self.calls: list[str] = []
        self.holds: dict[str, Any] = {}
        self.told: set[str] = set()
        self.last_writes: list[str] = []
        self.may_end = threading.Event()
        self.may_end.set()
        work = self._work if flavour.module is pinfold else self._async_work
        self.run = start_run(flavour, member, work)

    @classmethod
    async def start(
        cls, flavour: Flavour, client: Any, name: str, items: list[str] = ITEMS
    ) -> Consumer:
        member = await settle(flavour.module.partitioner(client, "/shards", name, items, even=True))
        return cls(flavour, member)

    def _work(self, item: str, hold: Any) -> None:
        self._begin(item, hold)
        hold.wait_lost()
        self.told.add(item)
        self.may_end.wait(60)
        del self.holds[item]
        hold.write([MultiOp.set("/shards", item.encode())])
        self.last_writes.append(item)

    async def _async_work(self, item: str, hold: Any) -> None:
        self._begin(item, hold)
        try:
            await asyncio.Event().wait()
        finally:
            self.told.add(item)
            await eventually(self.may_end.is_set)
            del self.holds[item]
            await hold.write([MultiOp.set("/shards", item.encode())])
            self.last_writes.append(item)

    def _begin(self, item: str, hold: Any) -> None:
        assert item not in self.holds, "two calls for one item overlap"
        self.calls.append(item)
        self.holds[item] = hold


async def members(client: Any) -> list[str]:
    return list((await settle(client.get_children("/shards/members"))).names)


async def test_revoked_item_moves_after_its_last_write(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        first = await Consumer.start(flavour, client, "a")
        await eventually(lambda: len(first.holds) == 6)
        first.may_end.clear()
        second = await Consumer.start(flavour, client, "b")
        await eventually(lambda: len(first.told) == 3)
        assert not any(first.holds[item].held for item in first.told)
        assert len((await settle(client.get_children("/shards/claims"))).names) == 12
        assert second.calls == []

        first.may_end.set()
        await eventually(lambda: len(second.holds) == 3)
        assert set(first.last_writes) == set(second.calls) == first.told
    # Closing the client ends both runs without an error.
    await asyncio.gather(first.run, second.run)


async def test_lost_item_never_writes_and_is_called_again_after_its_work(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client:
        consumer = await Consumer.start(flavour, client, "a", ["x"])
        await eventually(lambda: consumer.holds)
        lost = consumer.holds["x"]
        consumer.may_end.clear()
        await settle(client.delete(lost.path))
        await eventually(lambda: consumer.told)
        with pytest.raises(pinfold.ClaimLostError):
            await settle(consumer.member.write("x", []))

        consumer.may_end.set()
        await eventually(lambda: len(consumer.calls) == 2)
        assert consumer.last_writes == []
        await settle(client.multi([consumer.holds["x"].check()]))
        with pytest.raises(pinfold.NoNodeError):
            await settle(client.multi([lost.check()]))
    await consumer.run


@pytest.mark.parametrize("how", ["stop", "close"])
async def test_stop_notifies_all_items_and_leaves_after_their_work(
    flavour: Flavour, hosts: str, how: str
) -> None:
    async with flavour.open(hosts) as client:
        consumer = await Consumer.start(flavour, client, "a")
        await eventually(lambda: len(consumer.holds) == 6)
        consumer.may_end.clear()
        await settle(getattr(consumer.member, how)())
        await eventually(lambda: len(consumer.told) == 6)
        assert await members(client) == ["a"]

        consumer.may_end.set()
        await consumer.run
        assert sorted(consumer.last_writes) == ITEMS
        assert await members(client) == []
        await settle(consumer.member.close())


async def test_cancelled_run_leaves_after_its_work(hosts: str) -> None:
    flavour = Flavour(pinfold.asyncio, None)
    async with flavour.open(hosts) as client:
        consumer = await Consumer.start(flavour, client, "a")
        await eventually(lambda: len(consumer.holds) == 6)
        consumer.run.cancel()
        with pytest.raises(asyncio.CancelledError):
            await consumer.run
        assert sorted(consumer.last_writes) == ITEMS
        assert await members(client) == []


async def test_work_that_returns_is_called_again_with_a_backoff(
    flavour: Flavour, hosts: str
) -> None:
    calls: list[tuple[float, int]] = []

    def work(_: str, hold: Any) -> None:
        calls.append((time.monotonic(), hold.token))
        if len(calls) == 2:
            raise pinfold.ConnectionLossError("an outage")
        if len(calls) == 4:
            member.stop()

    async with flavour.open(hosts) as client:
        member = await settle(flavour.module.partitioner(client, "/shards", "a", ["x"]))
        await start_run(flavour, member, work)
    assert len({token for _, token in calls}) == len(calls) == 4
    assert calls[-1][0] - calls[0][0] >= 0.35


async def test_first_error_is_raised_with_its_item(flavour: Flavour, hosts: str) -> None:
    def work(item: str, _: Any) -> None:
        if item == "3":
            raise ValueError("bad record")

    async with flavour.open(hosts) as client:
        member = await settle(flavour.module.partitioner(client, "/shards", "a", ITEMS))
        with pytest.raises(ValueError, match="bad record") as raised:
            await start_run(flavour, member, work)
        assert raised.value.__notes__ == ["while working on the item '3'"]
        assert "in work" in "".join(traceback.format_exception(raised.value))
        assert await members(client) == []


async def test_stopped_or_rejected_run_leaves_without_a_call(flavour: Flavour, hosts: str) -> None:
    calls: list[object] = []
    async with flavour.open(hosts) as client:
        member = await settle(flavour.module.partitioner(client, "/shards", "a", ITEMS))
        await settle(member.next())
        member.stop()
        for _ in range(2):
            await start_run(flavour, member, lambda *call: calls.append(call))
        assert (calls, await members(client)) == ([], [])

        member = await settle(flavour.module.partitioner(client, "/shards", "a", ITEMS))
        with pytest.raises(TypeError, match="work must be callable"):
            await start_run(flavour, member, None)
        assert await members(client) == []


async def test_run_starts_from_the_current_claims(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        member = await settle(flavour.module.partitioner(client, "/shards", "a", ITEMS, even=True))
        for _ in ITEMS:
            await settle(member.next())
        second = await Consumer.start(flavour, client, "b")
        assert (await settle(member.next())).kind == "partition_revoked"

        first = Consumer(flavour, member)
        await eventually(lambda: len(first.holds) == len(second.holds) == 3)
        assert sorted(first.calls + second.calls) == ITEMS
        with pytest.raises(pinfold.InvalidArgumentError, match="beside run"):
            await settle(member.next())
        with pytest.raises(pinfold.InvalidArgumentError, match="only once"):
            await start_run(flavour, member, print)
        assert all(hold.held for hold in first.holds.values())
    await asyncio.gather(first.run, second.run)


async def test_removed_member_ends_its_run(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        consumer = await Consumer.start(flavour, client, "a")
        await eventually(lambda: len(consumer.holds) == 6)
        await settle(client.delete("/shards/members/a"))
        with pytest.raises(pinfold.ClaimLostError, match="members/a"):
            await consumer.run
        assert (consumer.holds, consumer.last_writes) == ({}, [])


@pytest.mark.parametrize("renews", [True, False])
async def test_expiry_ends_the_run_unless_the_session_is_renewed(
    flavour: Flavour, renews: bool
) -> None:
    with pinfold.Server() as server:
        async with flavour.open(server.address, renew_session=renews) as client:
            consumer = await Consumer.start(flavour, client, "a")
            await eventually(lambda: len(consumer.holds) == 6)
            server.expire_session(client.session_id)
            if renews:
                await eventually(lambda: len(consumer.calls) == 12)
            else:
                with pytest.raises(pinfold.SessionExpiredError, match="renew_session"):
                    await consumer.run
            assert consumer.last_writes == []
        await asyncio.gather(consumer.run, return_exceptions=not renews)


async def test_blocked_callback_delays_no_call_and_no_notice(hosts: str) -> None:
    flavour = Flavour(pinfold, None)
    is_blocked, may_return = threading.Event(), threading.Event()
    async with flavour.open(hosts) as client:
        client.exists("/trigger", watch=lambda _: (is_blocked.set(), may_return.wait(60)))
        client.create("/trigger")
        await eventually(is_blocked.is_set)
        first = await Consumer.start(flavour, client, "a")
        await eventually(lambda: len(first.holds) == 6)
        second = await Consumer.start(flavour, client, "b")
        await eventually(lambda: len(second.holds) == 3)
        for consumer in (first, second):
            consumer.member.stop()
            await consumer.run
        may_return.set()


STUCK_CONSUMER = """
import sys, time, pinfold

def work(item, hold):
    print("started", flush=True)
    hold.wait_lost()
    print("told", flush=True)
    time.sleep(float(sys.argv[2]))

with pinfold.Client(sys.argv[1]) as client:
    pinfold.partitioner(client, "/shards", "a", ["x"]).run(work, stop_on_signals=True)
"""


@pytest.mark.parametrize("is_stuck", [False, True])
def test_signal_stops_the_run_and_a_later_one_interrupts_it(hosts: str, is_stuck: bool) -> None:
    command = [sys.executable, "-c", STUCK_CONSUMER, hosts, "600" if is_stuck else "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline() == "started\n"
        process.terminate()
        assert process.stdout.readline() == "told\n"
        if is_stuck:
            time.sleep(1.1)
            process.terminate()
        assert process.wait(60) == (-signal.SIGINT if is_stuck else 0)


@pytest.mark.extended
async def test_outage_does_not_end_a_run_of_many_items(pinfold_server: pinfold.Server) -> None:
    items = [str(number) for number in range(200)]
    working: set[str] = set()
    failed: set[str] = set()
    may_write, is_down = asyncio.Event(), asyncio.Event()

    async def work(item: str, hold: Any) -> None:
        working.add(item)
        try:
            # The last item writes once the others have failed, and their releases are waiting.
            await (is_down if item == items[-1] else may_write).wait()
            # After the outage, the new claims need most of the limit.
            if item not in failed:
                await hold.write([MultiOp.set("/shards", b"")])
            await asyncio.Event().wait()
        except pinfold.ConnectionLossError:
            failed.add(item)
            raise
        finally:
            working.remove(item)

    async with pinfold.asyncio.Client.from_env(
        in_flight_limit=256, session_timeout_ms=40_000
    ) as client:
        member = await pinfold.asyncio.partitioner(client, "/shards", "a", items)
        run = asyncio.ensure_future(member.run(work))
        await eventually(lambda: len(working) == len(items))
        await client.sync("/")

        pinfold_server.pause_link()
        may_write.set()
        await asyncio.sleep(0.5)
        pinfold_server.cut_link()
        await eventually(lambda: len(failed) == len(items) - 1)
        await asyncio.sleep(0.5)
        is_down.set()
        read = client.exists("/")

        pinfold_server.restore_link()
        assert await read
        await eventually(lambda: len(working) == len(items) or run.done())
        member.stop()
        await run
