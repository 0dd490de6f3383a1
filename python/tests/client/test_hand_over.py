"""Tests that the successor of a `run` does not start while a step of its work is running."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from typing import Any

import pytest
from conftest import Flavour, settle
from polling import eventually
from scripts import run as run_script

import pinfold
import pinfold.asyncio


class Step:
    """A blocking step, which lasts until the test ends it."""

    def __init__(self) -> None:
        self.hold: Any = None
        self.may_end = threading.Event()

    def __call__(self, hold: Any) -> None:
        self.hold = hold
        self.may_end.wait()


@pytest.fixture
def rival(hosts: str) -> Iterator[pinfold.Client]:
    with pinfold.Client(hosts) as client:
        yield client


@asynccontextmanager
async def blocking_step() -> AsyncIterator[Step]:
    """Ends the step even if the test fails, because the event loop waits for its threads."""
    step = Step()
    try:
        yield step
    finally:
        step.may_end.set()


async def start_run(
    module: Any, client: Any, recipe: str, work: Callable[[Any], object]
) -> tuple[Any, asyncio.Task[Any]]:
    """Returns an election or a partitioner, and the task in which it runs ``work(hold)``."""
    if recipe == "election":
        runner = module.LeaderElection(client, "/recipe")
    else:
        runner = await settle(module.partitioner(client, "/recipe", "a", ["item"]))

    def call(*arguments: Any) -> object:
        return work(arguments[-1])

    run = asyncio.to_thread(runner.run, call) if module is pinfold else runner.run(call)
    return runner, asyncio.create_task(run)


async def assert_kept_until_the_step_ends(
    step: Step, rival: pinfold.Client, run: asyncio.Task[Any]
) -> None:
    await eventually(lambda: not step.hold.held)
    # No event shows that a release has been left out, so give it time to happen.
    await asyncio.wait([run], timeout=0.3)
    assert not run.done()
    assert rival.exists(step.hold.path) is not None
    step.may_end.set()
    await asyncio.wait([run])
    await eventually(lambda: rival.exists(step.hold.path) is None)


@pytest.mark.parametrize("recipe", ["election", "partitioner"])
@pytest.mark.parametrize("ending", ["stop", "cancel", "stop and cancel"])
async def test_run_waits_for_the_thread_of_a_cancelled_step(
    hosts: str, rival: pinfold.Client, recipe: str, ending: str
) -> None:
    async with pinfold.asyncio.Client(hosts) as client, blocking_step() as step:
        runner, run = await start_run(
            pinfold.asyncio, client, recipe, lambda hold: asyncio.to_thread(step, hold)
        )
        await eventually(lambda: step.hold)
        if "stop" in ending:
            runner.stop()
            await step.hold.wait_lost()
        if "cancel" in ending:
            run.cancel()
        await assert_kept_until_the_step_ends(step, rival, run)
        assert run.cancelled() == ("cancel" in ending)


async def test_work_that_fails_waits_for_its_own_executor(
    hosts: str, rival: pinfold.Client
) -> None:
    async def work(term: Any) -> None:
        asyncio.get_running_loop().run_in_executor(executor, step, term)
        await eventually(lambda: step.hold)
        raise LookupError

    with ThreadPoolExecutor() as executor:
        async with pinfold.asyncio.Client(hosts) as client, blocking_step() as step:
            _, run = await start_run(pinfold.asyncio, client, "election", work)
            await eventually(lambda: step.hold)
            await assert_kept_until_the_step_ends(step, rival, run)
            assert isinstance(run.exception(), LookupError)


@pytest.mark.parametrize("then", ["return", "raise", "replace", "continue"])
async def test_call_that_the_work_has_given_up_does_not_block_the_end(
    hosts: str, then: str
) -> None:
    async def work(term: Any) -> None:
        call = asyncio.ensure_future(asyncio.to_thread(step, term))
        await eventually(lambda: step.hold)
        try:
            await asyncio.wait_for(call, 0.01)
        except asyncio.TimeoutError as error:
            if then == "raise":
                raise
            if then == "replace":
                raise LookupError from error
        if then == "continue":
            await asyncio.sleep(0.2)
            election.stop()
            await asyncio.Event().wait()

    async with pinfold.asyncio.Client(hosts) as client, blocking_step() as step:
        election = pinfold.asyncio.LeaderElection(client, "/recipe")
        with suppress(asyncio.TimeoutError, LookupError):
            await election.run(work)
        assert await election.leader() is None


async def test_task_that_the_work_has_left_behind_does_not_delay_a_later_run(hosts: str) -> None:
    async def call_later(term: Any) -> None:
        await may_call.wait()
        await asyncio.to_thread(step, term)

    async def leave_a_task(term: Any) -> None:
        leftovers.append(asyncio.create_task(call_later(term)))

    async def let_it_call(_: Any) -> None:
        may_call.set()
        await eventually(lambda: step.hold)

    may_call = asyncio.Event()
    leftovers: list[asyncio.Task[None]] = []
    async with pinfold.asyncio.Client(hosts) as client, blocking_step() as step:
        election = pinfold.asyncio.LeaderElection(client, "/recipe")
        await election.run(leave_a_task)
        await election.run(let_it_call)
        assert not leftovers[0].done()


@pytest.mark.parametrize("recipe", ["election", "partitioner"])
async def test_close_keeps_the_hold_of_a_running_step_and_releases_the_others(
    flavour: Flavour, hosts: str, rival: pinfold.Client, recipe: str
) -> None:
    def work(hold: Any) -> Awaitable[None] | None:
        return step(hold) if flavour.module is pinfold else asyncio.to_thread(step, hold)

    async with flavour.open(hosts, session_timeout_ms=40_000) as client, blocking_step() as step:
        lock = await settle(flavour.module.Lock(client, "/lock").acquire())
        await settle(client.create("/plain", mode=pinfold.CreateMode.EPHEMERAL))
        _, run = await start_run(flavour.module, client, recipe, work)
        await eventually(lambda: step.hold)

        await settle(client.close())
        assert client.state is pinfold.SessionState.CLOSED
        assert rival.exists(lock.path) is None
        await assert_kept_until_the_step_ends(step, rival, run)
        assert run.result() is None
        await eventually(lambda: rival.exists("/plain") is None)


async def test_close_gives_up_a_step_that_hangs() -> None:
    with pinfold.Server(tick_time_ms=100) as server, pinfold.Client(server.address) as rival:
        async with blocking_step() as step:
            client = pinfold.Client(server.address, session_timeout_ms=2_000)
            _, run = await start_run(pinfold, client, "election", step)
            await eventually(lambda: step.hold)
            client.close()
            pinfold.LeaderElection(rival, "/recipe").campaign().resign()
            assert not run.done()
        await run


def test_process_that_exits_after_closing_in_its_work_leaves_no_leader(
    hosts: str, rival: pinfold.Client
) -> None:
    script = """
        import os, sys, pinfold

        client = pinfold.Client(sys.argv[1], session_timeout_ms=40_000)
        pinfold.LeaderElection(client, "/recipe").run(lambda term: client.close())
        os._exit(0)
    """
    assert run_script(script, hosts).returncode == 0
    pinfold.LeaderElection(rival, "/recipe").campaign(timeout=20).resign()
