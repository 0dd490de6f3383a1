"""Tests that a holder is notified before a release, and that no block runs without its hold."""

from __future__ import annotations

import asyncio
import contextvars
import queue
import signal
import threading
import time
from contextlib import suppress
from typing import Any

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio
from pinfold import MultiOp, WatchMode

EVENTS = 1000


async def test_a_loss_overtakes_waiting_watch_callbacks(flavour: Flavour, hosts: str) -> None:
    calls, calls_at_loss = [], flavour.stream()

    def on_change(event: pinfold.WatchEvent) -> None:
        if not calls:
            rival.delete(hold.path)
        calls.append(event)
        if hold.reason is None:
            time.sleep(0.01)

    with pinfold.Client(hosts) as rival:
        async with flavour.open(hosts) as client:
            hold = await settle(flavour.module.Lock(client, "/lock").acquire())
            hold.on_lost(lambda _: calls_at_loss.put(len(calls)))
            await settle(client.create("/a"))
            await settle(client.add_watch("/a", WatchMode.PERSISTENT_RECURSIVE, on_change))
            rival.multi([MultiOp.create(f"/a/{number}") for number in range(EVENTS)])
            assert await settle(calls_at_loss.next(60)) < EVENTS / 5


async def test_close_notifies_the_holder_before_it_releases(flavour: Flavour, hosts: str) -> None:
    seen: list[tuple[str, bool, bool]] = []
    with pinfold.Client(hosts) as rival:
        async with flavour.open(hosts) as client:
            hold = await settle(flavour.module.Lock(client, "/lock").acquire())
            hold.on_lost(lambda why: seen.append((why, hold.held, bool(rival.exists(hold.path)))))
        assert seen == [("the client is closed", False, True)]
        assert rival.exists(hold.path) is None


async def test_leaving_terms_notifies_the_leader_before_it_resigns(
    flavour: Flavour, hosts: str
) -> None:
    seen: list[tuple[str, bool]] = []
    with pinfold.Client(hosts) as rival:
        async with flavour.open(hosts) as client:
            terms = flavour.module.LeaderElection(client, "/election").terms()
            is_sync = flavour.module is pinfold
            term = next(terms) if is_sync else await anext(terms)
            term.on_lost(lambda why: seen.append((why, bool(rival.exists(term.path)))))
            await settle(terms.close() if is_sync else terms.aclose())
    assert seen == [("the loop over terms() has left this term", True)]


async def test_an_ended_hold_cannot_be_entered(flavour: Flavour, hosts: str) -> None:
    def enter(hold: Any) -> Any:
        return hold.__enter__() if flavour.module is pinfold else hold.__aenter__()

    async with flavour.open(hosts) as client:
        lock = flavour.module.Lock(client, "/lock")
        released = await settle(lock.acquire())
        await settle(released.release())
        assert "released" in str(await refused(lambda: enter(released), pinfold.ClaimLostError))
        lost = await settle(lock.acquire())
        await settle(client.delete(lost.path))
        assert await settle(lost.wait_lost(30))
        assert "removed" in str(await refused(lambda: enter(lost), pinfold.ClaimLostError))


async def test_a_term_that_is_lost_before_its_block_does_not_end_the_loop(hosts: str) -> None:
    steps = []
    async with pinfold.asyncio.Client(hosts) as client:
        terms = pinfold.asyncio.LeaderElection(client, "/election").terms()
        term = await anext(terms)
        await client.delete(term.path)
        assert await term.wait_lost(30)
        async with term:
            await asyncio.sleep(30)
            steps.append("worked")
        assert (await anext(terms)).held
        await terms.aclose()
    assert steps == []


async def test_a_second_release_does_nothing(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        lock = flavour.module.Lock(client, "/lock")
        first = await settle(lock.acquire())
        await settle(first.release())
        second = await settle(lock.acquire())
        await settle(first.release())
        assert second.held
    await settle(first.release())


async def test_close_drops_waiting_watch_callbacks(flavour: Flavour, hosts: str) -> None:
    calls = flavour.stream()
    async with flavour.open(hosts) as client:

        def on_change(event: pinfold.WatchEvent) -> None:
            client.close()
            calls.put(event.path)

        await settle(client.add_watch("/", WatchMode.PERSISTENT_RECURSIVE, on_change))
        with pinfold.Client(hosts) as other:
            other.multi([MultiOp.create("/a"), MultiOp.create("/b")])
        assert await settle(calls.next(30)) == "/a"
    assert await settle(calls.next(0)) is None


async def test_async_callbacks_run_in_the_context_that_registered_them(hosts: str) -> None:
    name = contextvars.ContextVar[str]("name")
    ran: asyncio.Queue[str] = asyncio.Queue()

    async def callback(_: object) -> None:
        await asyncio.sleep(0)
        ran.put_nowait(name.get())

    async with pinfold.asyncio.Client(hosts) as client:
        hold = await pinfold.asyncio.Lock(client, "/lock").acquire()
        registrations = {
            "on_lost": lambda: hold.on_lost(callback),
            "on_state": lambda: client.on_state(callback),
            "add_watch": lambda: client.add_watch("/a", callback=callback),
            "exists": lambda: client.exists("/a", watch=callback),
        }
        for key, register in registrations.items():
            name.set(key)
            await settle(register())
        await client.create("/a")
    assert {await ran.get() for _ in registrations} == set(registrations)


async def test_an_async_callback_that_raises_is_reported(hosts: str) -> None:
    loop = asyncio.get_running_loop()
    reported = loop.create_future()
    loop.set_exception_handler(lambda _, context: reported.set_result(context["exception"]))

    async def callback(_: object) -> None:
        raise LookupError

    async with pinfold.asyncio.Client(hosts) as client:
        await client.exists("/a", watch=callback)
        await client.create("/a")
        assert isinstance(await reported, LookupError)


def test_the_synchronous_client_warns_about_an_async_callback(hosts: str) -> None:
    async def callback(_: object) -> None:
        pass

    with pinfold.Client(hosts) as client, pinfold.Lock(client, "/lock").hold() as hold:
        for register in (hold.on_lost, lambda it: client.add_watch("/a", callback=it)):
            with pytest.warns(RuntimeWarning, match="never runs") as warned:
                register(callback)
            assert [warning.filename for warning in warned] == [__file__]


async def test_a_block_ends_although_wait_for_drops_its_cancellation(hosts: str) -> None:
    async with pinfold.asyncio.Client(hosts) as client:
        hold = await pinfold.asyncio.Lock(client, "/lock").acquire()
        # The result arrives together with the cancellation.
        result = asyncio.get_running_loop().create_future()
        hold.on_lost(result.set_result)
        with pytest.raises(pinfold.ClaimLostError):
            async with hold:
                client.delete(hold.path)
                await asyncio.wait_for(result, 60)
                await asyncio.sleep(10)
                pytest.fail("the block has survived the loss")


@pytest.mark.parametrize("wait", [lambda it: it, asyncio.gather, asyncio.ensure_future])
async def test_the_clean_up_of_a_lost_block_is_not_interrupted(hosts: str, wait: Any) -> None:
    cleaned = threading.Event()

    async def work() -> None:
        try:
            await client.delete(hold.path)
            await asyncio.Event().wait()
        finally:
            # Several times the interval at which a dropped cancellation is repeated.
            await asyncio.sleep(0.1)
            cleaned.set()

    async with pinfold.asyncio.Client(hosts) as client:
        hold = await pinfold.asyncio.Lock(client, "/lock").acquire()
        with pytest.raises(pinfold.ClaimLostError):
            async with hold:
                await wait(work())
    assert cleaned.is_set()


@pytest.mark.parametrize("moment", ["before the loss", "with the loss", "during the clean-up"])
async def test_a_cancelled_leader_does_not_lead_again(hosts: str, moment: str) -> None:
    async def lead() -> None:
        task = asyncio.current_task()
        assert task is not None
        async with await anext(terms) as term:
            if moment == "before the loss":
                task.cancel()
            elif moment == "with the loss":
                term.on_lost(lambda _: task.cancel())
            try:
                client.delete(term.path)
                await asyncio.Event().wait()
            finally:
                if moment == "during the clean-up":
                    task.cancel()
                if moment != "with the loss":
                    await asyncio.Event().wait()

    async with pinfold.asyncio.Client(hosts) as client:
        terms = pinfold.asyncio.LeaderElection(client, "/election").terms()
        with pytest.raises(asyncio.CancelledError):
            await asyncio.create_task(lead())
        await terms.aclose()


@pytest.mark.parametrize("moment", ["next term", "end of the loop", "late registration"])
def test_terms_does_not_swallow_a_signal_during_on_lost(hosts: str, moment: str) -> None:
    def stop_work(_: str) -> None:
        signal.raise_signal(signal.SIGINT)

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pinfold.Client(hosts) as client:
            election = pinfold.LeaderElection(client, "/election")
            terms: Any = election.terms()
            term = next(terms)
            if moment == "late registration":
                client.delete(term.path)
                assert term.wait_lost(30)
            with pytest.raises(KeyboardInterrupt):
                term.on_lost(stop_work)
                terms.close() if moment == "end of the loop" else next(terms)
            terms.close()
            assert election.campaign(timeout=30).held
    finally:
        signal.signal(signal.SIGINT, previous)


@pytest.mark.parametrize("cause", ["close", "inner first", "outer first"])
async def test_nested_losses_do_not_interrupt_the_clean_up(hosts: str, cause: str) -> None:
    cleaned = asyncio.Event()
    async with pinfold.asyncio.Client(hosts) as client:
        outer = await pinfold.asyncio.Lock(client, "/outer").acquire()
        inner = await pinfold.asyncio.Lock(client, "/inner").acquire()
        first, second = (inner, outer) if cause == "inner first" else (outer, inner)
        with pytest.raises(pinfold.ClaimLostError):
            async with outer, inner:
                try:
                    client.close() if cause == "close" else client.delete(first.path)
                    await asyncio.Event().wait()
                finally:
                    if cause != "close":
                        await client.delete(second.path)
                    await second.wait_lost(30)
                    # Several times the interval at which a dropped cancellation is repeated.
                    await asyncio.sleep(0.1)
                    cleaned.set()
    assert cleaned.is_set()


@pytest.mark.parametrize("reaction", ["propagate", "swallow", "replace"])
async def test_a_lost_outer_block_ends_whatever_the_inner_one_does(
    hosts: str, reaction: str
) -> None:
    async def work() -> None:
        async with inner:
            try:
                client.delete(inner.path)
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                await client.delete(outer.path)
                await outer.wait_lost(30)
                if reaction == "propagate":
                    raise
                if reaction == "replace":
                    raise LookupError from None

    async with pinfold.asyncio.Client(hosts) as client:
        outer = await pinfold.asyncio.Lock(client, "/outer").acquire()
        inner = await pinfold.asyncio.Lock(client, "/inner").acquire()
        with pytest.raises(pinfold.ClaimLostError, match="/outer"):
            async with outer:
                with suppress(pinfold.ClaimLostError, LookupError):
                    await work()
                await asyncio.sleep(10)
                pytest.fail("the block has survived the loss")


async def test_a_block_inside_the_clean_up_gets_its_own_cancellation(hosts: str) -> None:
    async with pinfold.asyncio.Client(hosts) as client:
        with pytest.raises(pinfold.ClaimLostError, match="/outer"):
            async with pinfold.asyncio.Lock(client, "/outer").hold() as outer:
                try:
                    client.delete(outer.path)
                    await asyncio.Event().wait()
                finally:
                    with pytest.raises(pinfold.ClaimLostError, match="/inner"):
                        async with pinfold.asyncio.Lock(client, "/inner").hold() as inner:
                            client.delete(inner.path)
                            await asyncio.sleep(10)
                            pytest.fail("the block has survived the loss")


async def test_close_does_not_replace_the_cancellation_of_a_block(hosts: str) -> None:
    entered = asyncio.Event()

    async def work() -> None:
        async with pinfold.asyncio.Lock(client, "/lock").hold():
            entered.set()
            await asyncio.Event().wait()

    async with pinfold.asyncio.Client(hosts) as client:
        task = asyncio.create_task(work())
        await entered.wait()
        task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


def test_close_does_not_replace_the_exception_of_a_block(hosts: str) -> None:
    def close_and_raise(_: object) -> None:
        # The loss is not delivered during a callback, so the block's exit attempts a release.
        try:
            with hold:
                client.close()
                raise LookupError
        except Exception as error:
            raised.put(error)

    raised: queue.SimpleQueue[Exception] = queue.SimpleQueue()
    with pinfold.Client(hosts) as client:
        hold = pinfold.Lock(client, "/lock").acquire()
        client.exists("/a", watch=close_and_raise)
        with pinfold.Client(hosts) as other:
            other.create("/a")
        assert isinstance(raised.get(timeout=30), LookupError)


@pytest.mark.parametrize("is_pipelined", [False, True])
def test_a_call_in_a_callback_does_not_delay_a_loss(hosts: str, is_pipelined: bool) -> None:
    mutex, is_reading = threading.Lock(), threading.Event()
    steps: queue.SimpleQueue[str] = queue.SimpleQueue()

    def read(_: object) -> None:
        is_reading.set()
        slow.pipeline().get("/").result() if is_pipelined else slow.get("/")
        steps.put("read")

    def read_with_mutex(event: object) -> None:
        with mutex:
            read(event)

    def take_mutex(_: str) -> None:
        steps.put("lost")
        with mutex:
            steps.put("locked")

    with (
        pinfold.Server() as server,
        pinfold.Client(server.address, session_timeout_ms=40_000) as slow,
        pinfold.Client(hosts) as client,
    ):
        first, second = (pinfold.Lock(client, path).acquire() for path in ("/first", "/second"))
        first.on_lost(read)
        second.on_lost(take_mutex)
        server.pause_link()
        client.exists("/a", watch=read_with_mutex)
        client.create("/a")
        is_reading.wait()
        for hold in (first, second):
            client.delete(hold.path)
            assert hold.wait_lost()
        assert steps.get() == "lost"
        server.restore_link()
        assert sorted(steps.get() for _ in range(3)) == ["locked", "read", "read"]


@pytest.mark.parametrize("wait", [lambda it: it, lambda it: asyncio.wait_for(it, 60)])
async def test_clean_up_after_an_except_clause_is_not_interrupted(hosts: str, wait: Any) -> None:
    cleaned = asyncio.Event()
    async with pinfold.asyncio.Client(hosts) as client:
        with pytest.raises(pinfold.ClaimLostError):
            async with pinfold.asyncio.Lock(client, "/lock").hold() as hold:
                client.delete(hold.path)
                with suppress(asyncio.CancelledError):
                    await wait(asyncio.Event().wait())
                # Several times the interval at which a dropped cancellation is repeated.
                await asyncio.sleep(0.1)
                cleaned.set()
    assert cleaned.is_set()


async def test_try_acquire_times_out_in_an_outage(flavour: Flavour) -> None:
    with pinfold.Server() as server:
        async with flavour.open(server.address) as client:
            lock = flavour.module.Lock(client, "/lock")
            server.pause_link()
            await refused(lambda: lock.try_acquire(timeout=0.05), pinfold.CallTimeoutError)
            server.restore_link()
            assert (await settle(lock.acquire())).held


def test_errors_use_public_names(hosts: str) -> None:
    assert repr(pinfold.ClaimLostError) == "<class 'pinfold.ClaimLostError'>"
    with (
        pinfold.Client(hosts) as client,
        pytest.raises(TypeError, match=r"Lock\(...\).hold\(\)"),
        pinfold.Lock(client, "/lock"),
    ):
        pass
