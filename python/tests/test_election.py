"""Tests of the Python API for leader election. The algorithm is tested in the Rust core."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio
from pinfold import MultiOp


async def test_next_candidate_is_elected_after_the_leader_resigns(
    flavour: Flavour, hosts: str
) -> None:
    module = flavour.module
    async with flavour.open(hosts) as a, flavour.open(hosts) as b:
        election = module.LeaderElection(a, "/election")
        assert await settle(election.leader()) is None
        first = await settle(election.campaign(b"A"))
        assert first.held
        leader = await settle(module.LeaderElection(b, "/election").leader())
        assert leader == pinfold.Leader(b"A", first.token)
        await settle(first.resign())
        assert not first.held
        second = await settle(module.LeaderElection(b, "/election").campaign(b"B"))
        assert second.token > first.token
        await settle(second.resign())


async def test_a_lost_leadership_cancels_its_scope(hosts: str) -> None:
    async with pinfold.asyncio.Client(hosts) as client:
        election = pinfold.asyncio.LeaderElection(client, "/election")
        leadership = await election.campaign()
        reasons: list[str] = []
        leadership.on_lost(reasons.append)
        with pytest.raises(pinfold.ClaimLostError):
            async with leadership:
                for name in (await client.get_children("/election")).names:
                    await client.delete(f"/election/{name}")
                await asyncio.Event().wait()
        assert reasons
        assert not leadership.held
        assert await leadership.wait_lost() == reasons[0]


async def test_outside_cancellation_takes_precedence_over_lost_leadership(hosts: str) -> None:
    async def lead() -> None:
        task = asyncio.current_task()
        assert task is not None
        async with pinfold.asyncio.LeaderElection(client, "/election").lead() as leadership:
            leadership.on_lost(lambda _: task.cancel())
            await client.delete(leadership.path)
            await asyncio.Event().wait()

    async with pinfold.asyncio.Client(hosts) as client:
        with pytest.raises(asyncio.CancelledError):
            await asyncio.ensure_future(lead())


def test_wait_lost_returns_when_the_leader_znode_is_deleted(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        leadership = pinfold.LeaderElection(client, "/election").campaign()
        for name in client.get_children("/election").names:
            client.delete(f"/election/{name}")
        assert leadership.wait_lost(30)
        assert not leadership.held


async def test_cancelled_campaign_does_not_block_later_candidates(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as a, module.Client(hosts) as b:
        first = await module.LeaderElection(a, "/election").campaign(b"A")
        candidacy = module.LeaderElection(b, "/election").campaign(b"B")
        candidacy.cancel()
        third = module.LeaderElection(a, "/election").campaign(b"A again")
        await first.resign()
        assert (await third).held


async def test_observer_reports_each_leader_change(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        leaders = await settle(election.observe())
        assert (await settle(leaders.next())).token == 0
        term = await settle(election.campaign(b"me"))
        assert await settle(leaders.next()) == pinfold.Leader(b"me", term.token)
        (candidate,) = await settle(election.candidates())
        assert candidate.token == term.token
        assert candidate.holds
        await settle(term.resign())
        assert (await settle(leaders.next())).token == 0
        await settle(leaders.close())
        assert await settle(leaders.next()) is None


async def next_term(terms: Any) -> Any:
    """Returns the next term from a synchronous or asynchronous iterator."""
    return await anext(terms) if hasattr(terms, "__anext__") else next(terms)


async def test_terms_yields_a_new_term_after_each_one_ends(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        election = flavour.module.LeaderElection(client, "/election")
        terms = election.terms(b"me")
        first = await next_term(terms)
        await settle(other.delete(first.path))
        second = await next_term(terms)
        assert second.token > first.token
        assert not first.held
        # If the current term is still active, the iterator resigns before it campaigns for the next
        # term.
        third = await next_term(terms)
        assert third.token > second.token
        await refused(lambda: second.write([]), pinfold.InvalidHandleError)
        assert (await settle(election.leader())).token == third.token
        await settle(terms.aclose() if hasattr(terms, "aclose") else terms.close())
        assert await settle(election.leader()) is None


async def test_terms_continues_in_a_new_session_after_expiry() -> None:
    module = pinfold.asyncio
    server = pinfold.Server(tick_time_ms=250).start()
    address, terms = server.address, 0
    try:
        async with module.Client(address, session_timeout_ms=500) as client:
            async for term in module.LeaderElection(client, "/election").terms():
                terms += 1
                async with term:
                    if terms == 1:
                        server.stop()
                        # The new server does not know the old session, so the session expires.
                        server = pinfold.Server(listen=address, tick_time_ms=250).start()
                        await asyncio.Event().wait()
                    assert client.state is pinfold.SessionState.EXPIRED
                    await term.write([MultiOp.create("/written")])
                    break
            with pinfold.Client(address) as other:
                assert other.exists("/written") is not None
    finally:
        server.stop()


async def test_candidate_with_the_highest_priority_is_elected_next(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client, module.Client(hosts) as other:
        term = await module.LeaderElection(client, "/election", priority=1).campaign(b"first")
        election = module.LeaderElection(other, "/election", priority=1)
        low = election.campaign(b"low")
        while len(await election.candidates()) < 2:
            pass
        high = module.LeaderElection(other, "/election", priority=9).campaign(b"high")
        while len(await election.candidates()) < 3:
            pass
        await term.resign()
        await (await high).resign()
        await (await low).resign()
        too_high = module.LeaderElection(other, "/election", priority=1000)
        await refused(too_high.campaign, pinfold.InvalidArgumentError)
