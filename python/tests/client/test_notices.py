"""Tests of applications that are slow to read their partitions, leaders and losses."""

from __future__ import annotations

import asyncio
import threading
import time
from typing import Any

import pytest
from conftest import Flavour, settle
from replaceable_server import ReplaceableServer

import pinfold
import pinfold.asyncio
from pinfold import MultiOp
from pinfold import RecipeEventKind as Kind

CHECKPOINT = [MultiOp.set("/shards", b"checkpoint")]
MAX_STALE_LEADERS = 2
"""The observer may still be reading the last changes when the application resumes."""


async def held_token(shards: Any, after: int = 0) -> int:
    """Waits until the only item has a token above ``after``, without reading events."""
    while True:
        for partition in await settle(shards.held()):
            if partition.token > after:
                return int(partition.token)
        await asyncio.sleep(0.01)


async def lead_in_turn(election: Any) -> None:
    """Wins ten short terms, and then a long one with the data ``last``."""
    for _ in range(10):
        term = await settle(election.campaign())
        await settle(election.leader())
        await settle(term.resign())
    await settle(election.campaign(b"last"))


async def test_calls_of_a_lost_partition_do_not_affect_its_next_ownership(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client:
        shards = await settle(flavour.module.partitioner(client, "/shards", "me", ["a"]))
        first = (await settle(shards.next())).token
        await settle(client.delete("/shards/claims/a"))
        second = await held_token(shards, after=first)

        assert (await settle(shards.next())).kind is Kind.PARTITION_LOST
        with pytest.raises(pinfold.ClaimLostError):
            await settle(shards.write("a", CHECKPOINT))
        await settle(shards.release("a"))
        assert await held_token(shards) == second

        assert (await settle(shards.next())).token == second
        await settle(shards.write("a", CHECKPOINT))
        await settle(shards.release("a"))
        assert await held_token(shards) > second


async def test_a_partition_can_be_written_without_reading_events(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client:
        shards = await settle(flavour.module.partitioner(client, "/shards", "me", ["a"]))
        first = await held_token(shards)
        await settle(shards.release("a"))
        await held_token(shards, after=first)
        await settle(shards.write("a", CHECKPOINT))
        assert (await settle(client.get("/shards"))).data == b"checkpoint"


async def test_a_partition_is_writable_after_the_servers_have_lost_their_data(
    flavour: Flavour,
) -> None:
    server = ReplaceableServer()
    async with flavour.open(server.address) as client:
        for _ in range(50):
            await settle(client.set("/", b""))
        shards = await settle(flavour.module.partitioner(client, "/shards", "me", ["a"]))
        first = (await settle(shards.next())).token
        server.replace()
        while (event := await settle(shards.next())).kind is not Kind.PARTITION_GAINED:
            pass
        assert event.token < first
        await settle(shards.write("a", CHECKPOINT))
    server.running.stop()


async def test_a_slow_reader_skips_to_the_latest_leader(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        leaders = await settle(election.observe())
        await lead_in_turn(election)
        stale = 0
        while (await settle(leaders.next())).data != b"last":
            stale += 1
        assert stale <= MAX_STALE_LEADERS


async def test_a_slow_callback_skips_to_the_latest_leader(flavour: Flavour, hosts: str) -> None:
    leaders = flavour.stream()
    resume = threading.Event()

    def block(leader: pinfold.Leader) -> None:
        leaders.put(leader)
        resume.wait()

    async def suspend(leader: pinfold.Leader) -> None:
        leaders.put(leader)
        await asyncio.to_thread(resume.wait)

    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        await settle(election.observe(block if isinstance(client, pinfold.Client) else suspend))
        await settle(leaders.next())
        await lead_in_turn(election)
        resume.set()
        stale = 0
        while (await settle(leaders.next())).data != b"last":
            stale += 1
        assert stale <= MAX_STALE_LEADERS


def test_cache_lookups_in_a_callback_do_not_delay_a_loss(hosts: str) -> None:
    is_polling, is_lost, has_returned = (threading.Event() for _ in range(3))
    was_polling: list[bool] = []

    def poll(*_: object) -> None:
        is_polling.set()
        deadline = time.monotonic() + 30
        while not is_lost.wait(0.01) and time.monotonic() < deadline:
            cache.get("/cached")
        was_polling.append(is_lost.is_set())
        has_returned.set()

    with pinfold.Client(hosts) as client:
        cache = pinfold.tree_cache(client, "/cached")
        hold = pinfold.Lock(client, "/lock").acquire()
        hold.on_lost(lambda _: is_lost.set())
        pinfold.watch_data(client, "/setting", poll)
        is_polling.wait()
        client.delete(hold.path)
        has_returned.wait()
        assert was_polling == [True]
