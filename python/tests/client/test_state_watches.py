"""Tests `watch_data`, `watch_children`, the callbacks of other recipes, and how streams end."""

from __future__ import annotations

import asyncio
import gc
import select
import signal
import threading
from typing import Any

import pytest
from conftest import Flavour, refused, settle
from polling import eventually
from scripts import run as run_script

import pinfold
import pinfold.asyncio
from pinfold import RecipeEventKind as Kind
from pinfold._stream import Stream

UNREADABLE = [pinfold.Acl(pinfold.Perms.ALL & ~pinfold.Perms.READ, "world", "anyone")]


async def test_watches_follow_a_znode_without_their_handles(flavour: Flavour, hosts: str) -> None:
    states, listings = flavour.stream(), flavour.stream()
    async with flavour.open(hosts) as client:
        await settle(flavour.module.watch_data(client, "/a", lambda *state: states.put(state)))
        await settle(flavour.module.watch_children(client, "/a", listings.put))
        gc.collect()
        assert await settle(states.next()) == (None, None)
        assert await settle(listings.next()) == []
        created = await settle(client.create("/a", b"one"))
        assert await settle(states.next()) == (b"one", created.stat)
        await settle(client.multi([pinfold.MultiOp.create(path) for path in ("/a/y", "/a/x")]))
        while await settle(listings.next()) != ["x", "y"]:
            pass
        await settle(flavour.module.delete_tree(client, "/a"))
        assert await settle(states.next()) == (None, None)
        while await settle(listings.next()):
            pass


async def test_after_an_expiry_a_watch_continues_or_reports_its_end(
    flavour: Flavour, caplog: pytest.LogCaptureFixture
) -> None:
    values: list[bytes | None] = []
    with pinfold.Server() as server, pinfold.Client(server.address) as other:
        async with flavour.open(server.address) as client:
            await settle(flavour.module.watch_data(client, "/a", lambda it, _: values.append(it)))
            await settle(client.add_watch("/b", callback=print))
            server.expire_session(client.session_id)
            other.create("/a", b"new")
            await eventually(lambda: values[-1:] == [b"new"])
            await eventually(lambda: "watch on /b has ended" in caplog.text)


async def test_a_slow_async_callback_skips_states_and_never_overlaps(hosts: str) -> None:
    values: list[bytes | None] = []
    resume = asyncio.Event()

    async def on_data(data: bytes | None, _: object) -> None:
        values.append(data)
        await resume.wait()

    async with pinfold.asyncio.Client(hosts) as client:
        await pinfold.asyncio.watch_data(client, "/", on_data)
        await eventually(lambda: values)
        for number in range(20):
            await client.set("/", b"%d" % number)
        assert values == [b""]
        resume.set()
        await eventually(lambda: values[-1] == b"19")
        assert len(values) < 20


async def test_wait_returns_after_the_first_call(flavour: Flavour, hosts: str) -> None:
    states: list[object] = []
    async with flavour.open(hosts) as client:
        for count, start in enumerate([flavour.module.watch_data, flavour.module.watch_children]):
            await settle(start(client, "/", lambda *state: states.append(state), wait=True))
            assert len(states) == count + 1


def test_the_end_of_a_block_waits_for_the_callback(hosts: str) -> None:
    started = threading.Event()
    finished = threading.Event()

    def on_children(_: object) -> None:
        started.set()
        finished.wait(0.2)
        finished.set()

    with pinfold.Client(hosts) as client:
        with pinfold.watch_children(client, "/", on_children):
            started.wait()
        assert finished.is_set()


async def test_the_end_of_a_block_outlasts_a_stop_but_not_its_own_callback(hosts: str) -> None:
    steps: list[str] = []

    async def work(_: object) -> None:
        async def on_children(_: object) -> None:
            async with watch:
                steps.append("started")
            await asyncio.sleep(0.1)
            election.stop()
            await asyncio.sleep(0.1)
            steps.append("finished")

        async with await pinfold.asyncio.watch_children(client, "/", on_children) as watch:
            await eventually(lambda: steps)

    async with pinfold.asyncio.Client(hosts) as client:
        election = pinfold.asyncio.LeaderElection(client, "/election")
        await election.run(work)
        assert steps == ["started", "finished"]


@pytest.mark.parametrize("drops_in_callback", [True, False])
async def test_a_state_comes_again_if_an_outage_has_failed_its_callback(
    drops_in_callback: bool,
) -> None:
    calls: list[list[str]] = []

    async def drop_connection() -> None:
        server.cut_link()
        await eventually(lambda: client.state is pinfold.SessionState.SUSPENDED)
        server.restore_link()

    async def on_children(names: list[str]) -> None:
        calls.append(names)
        if len(calls) == 1 and drops_in_callback:
            await drop_connection()
        elif len(calls) == 1:
            server.pause_link()
            await client.set("/", b"", timeout=0.05)

    with pinfold.Server() as server:
        async with pinfold.asyncio.Client(server.address) as client:
            await pinfold.asyncio.watch_children(client, "/absent", on_children, wait=True)
            if not drops_in_callback:
                await drop_connection()
            await eventually(lambda: calls == [[], []])


def test_a_forked_child_warns_once_of_its_open_watches(hosts: str) -> None:
    script = """
    import os, sys, pinfold
    with pinfold.Client(sys.argv[1]) as client:
        watches = [pinfold.watch_children(client, "/", len, wait=True) for _ in range(2)]
        for _ in range(2):
            if os.fork() == 0:
                os._exit(0)
            os.wait()
            for watch in watches:
                watch.close()
    """
    assert run_script(script, hosts).stderr.count("does not run in this forked process") == 1


@pytest.mark.extended
def test_the_fork_warning_calls_no_log_handler_and_is_not_repeated(hosts: str) -> None:
    script = """
    import logging, os, sys, pinfold
    logging.basicConfig(stream=sys.stdout)
    with pinfold.Client(sys.argv[1]) as client, pinfold.watch_children(client, "/", len):
        for _ in range(2):
            if os.fork() == 0:
                os._exit(0)
            os.wait()
    """
    done = run_script(script, hosts)
    assert [text.count("this forked process") for text in (done.stdout, done.stderr)] == [0, 1]


async def test_async_callbacks_of_a_group_run_one_at_a_time(hosts: str) -> None:
    steps: list[str] = []

    async def on_event(event: pinfold.RecipeEvent) -> None:
        steps.append(event.member)
        await client.sync("/")
        steps.append(event.member)

    async with pinfold.asyncio.Client(hosts) as client:
        group = pinfold.asyncio.Group(client, "/group")
        await asyncio.gather(group.join("a"), group.join("b"))
        await group.watch(on_event)
        await eventually(lambda: len(steps) == 6)
        assert steps[::2] == steps[1::2]


async def test_a_callback_can_raise_and_close_its_watch(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    def on_children(names: list[str]) -> None:
        if not names:
            raise LookupError("no workers")
        watch.close()

    async with flavour.open(hosts) as client:
        watch = await settle(flavour.module.watch_children(client, "/", on_children))
        await eventually(lambda: "LookupError: no workers" in caplog.text)
        assert not await settle(watch.wait(0))
        await settle(client.create("/a"))
        assert await settle(watch.wait())
        await settle(watch.close())
        other = await settle(flavour.module.watch_children(client, "/", len))
    assert await settle(other.wait())
    await settle(other.close())


async def test_a_denied_watch_reports_why(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    module, errors = flavour.module, flavour.stream()
    async with flavour.open(hosts) as client:
        await settle(client.create("/a"))
        handled = await settle(module.watch_data(client, "/a", print, on_error=errors.put))
        await settle(module.watch_data(client, "/a", print))
        # The servers send no event for a znode that the client may not read.
        await settle(
            client.multi(
                [pinfold.MultiOp.delete("/a"), pinfold.MultiOp.create("/a", acl=UNREADABLE)]
            )
        )
        assert isinstance(await settle(errors.next()), pinfold.NoAuthError)
        await refused(handled.wait, pinfold.NoAuthError)
        await eventually(lambda: "the watch of /a has ended" in caplog.text)
        await refused(lambda: module.watch_data(client, "/a", print), pinfold.NoAuthError)
        await refused(lambda: module.watch_children(client, "/a", print), pinfold.NoAuthError)
    assert await settle(errors.next(0)) is None


async def test_the_iterator_of_a_refused_recipe_raises(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        await settle(client.create("/workers", acl=pinfold.READ_ACL))
        node = await settle(flavour.module.persistent_node(client, "/workers/one"))
        for _ in range(3):
            await refused(node.next, pinfold.NoAuthError)


async def test_caches_observers_and_groups_take_callbacks(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    changes, leaders, members = flavour.stream(), flavour.stream(), flavour.stream()
    async with flavour.open(hosts) as client:
        election, group = module.LeaderElection(client, "/election"), module.Group(client, "/group")
        cache = await settle(module.tree_cache(client, "/a", callback=changes.put))
        await settle(election.observe(leaders.put))
        await settle(group.watch(members.put))
        assert (await settle(changes.next())).kind is Kind.INITIALIZED
        assert (await settle(leaders.next())).token == 0
        assert (await settle(members.next())).kind is Kind.INITIALIZED
        await settle(client.create("/a", b"me"))
        await settle(election.campaign(b"me"))
        await settle(group.join("one", b"me"))
        for events in (changes, leaders, members):
            assert (await settle(events.next())).data == b"me"
        await settle(cache.close())
        assert await settle(cache.next()) is None


def test_unusable_callbacks_are_rejected(hosts: str) -> None:
    async def callback(*_: object) -> None:
        pass

    with pinfold.Client(hosts) as client:
        for start in (pinfold.watch_data, pinfold.watch_children, pinfold.tree_cache):
            with pytest.raises(TypeError, match="async function"):
                start(client, "/", callback=callback)
        with pytest.raises(TypeError, match="must be callable"):
            pinfold.watch_data(client, "/", None)
        with pytest.raises(TypeError, match="requires a callback"):
            pinfold.tree_cache(client, "/", on_error=print)


async def test_a_cancelled_wait_keeps_the_order_of_changes(hosts: str) -> None:
    with pinfold.Client(hosts) as other:
        async with pinfold.asyncio.Client(hosts) as client:
            cache = await pinfold.asyncio.tree_cache(client, "/a")
            await cache.next()
            task: Any = asyncio.current_task()

            def cancel_as_a_change_arrives() -> None:
                other.create("/a", b"old")
                select.select([client._fd], [], [])
                other.set("/a", b"new")
                task.cancel()

            asyncio.get_running_loop().call_later(0.01, cancel_as_a_change_arrives)
            with pytest.raises(asyncio.CancelledError):
                await cache.next()
            assert [(await anext(cache)).data for _ in range(2)] == [b"old", b"new"]


def test_an_interrupted_wait_loses_no_change(hosts: str) -> None:
    def interrupt(*_: object) -> None:
        client.create("/a")
        while cache.get("/a") is None:
            pass
        raise LookupError

    previous = signal.signal(signal.SIGUSR1, interrupt)
    try:
        with pinfold.Client(hosts) as client:
            cache = pinfold.tree_cache(client, "/a")
            next(cache)
            with pytest.raises(LookupError):
                threading.Timer(0.2, signal.raise_signal, [signal.SIGUSR1]).start()
                next(cache)
            assert next(cache).path == "/a"
    finally:
        signal.signal(signal.SIGUSR1, previous)


@pytest.mark.extended
def test_a_wait_with_a_tiny_timeout_returns() -> None:
    for timeout in (0, 1e-6) * 10_000:
        assert Stream().next(timeout) is None
