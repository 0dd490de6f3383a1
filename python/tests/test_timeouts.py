"""Tests that every blocking call can be ended by a timeout or an interrupt."""

from __future__ import annotations

import math
import sys
import threading
import time
from typing import Any

import pytest
from conftest import Flavour, refused, settle
from scripts import run

import pinfold
import pinfold.asyncio
from pinfold import CallTimeoutError

WAITS: dict[str, Any] = {
    "lock": lambda m, c, t: m.Lock(c, "/lock").acquire(timeout=t),
    "reader": lambda m, c, t: m.ReadWriteLock(c, "/rw").acquire_read(timeout=t),
    "semaphore": lambda m, c, t: m.Semaphore(c, "/few", 1).acquire(timeout=t),
    "election": lambda m, c, t: m.LeaderElection(c, "/election").campaign(timeout=t),
    "group": lambda m, c, t: m.Group(c, "/group").join("me", timeout=t),
    "barrier": lambda m, c, t: m.Barrier(c, "/barrier").wait(timeout=t),
    "queue": lambda m, c, t: m.Queue(c, "/queue").take(timeout=t),
    "item": lambda m, c, t: m.LockingQueue(c, "/items").consume(timeout=t),
    "result": lambda m, c, t: m.TaskQueue(c, "/app").result(TASK, timeout=t),
    "claim": lambda m, c, t: m.TaskQueue(c, "/claims").claim("me", timeout=t),
}
TASK = "t-0000000000"


async def block_all_waits(module: Any, client: Any) -> list[Any]:
    """Acquires resources so that every call in ``WAITS`` blocks. Returns those resources."""
    await settle(module.Barrier(client, "/barrier").set())
    assert await settle(module.TaskQueue(client, "/app").submit(b"")) == TASK
    return [
        await settle(module.Lock(client, "/lock").acquire()),
        await settle(module.ReadWriteLock(client, "/rw").acquire_write()),
        await settle(module.Semaphore(client, "/few", 1).acquire()),
        await settle(module.LeaderElection(client, "/election").campaign()),
        await settle(module.Group(client, "/group").join("me")),
    ]


async def unblock_all_waits(module: Any, client: Any, held: list[Any]) -> None:
    """Releases ``held`` and makes every call in ``WAITS`` able to succeed immediately."""
    for resource in held:
        await settle(resource.release())
    await settle(module.Barrier(client, "/barrier").remove())
    await settle(module.Queue(client, "/queue").put(b""))
    await settle(module.LockingQueue(client, "/items").put(b""))
    await settle(module.TaskQueue(client, "/claims").submit(b""))
    claim = await settle(module.TaskQueue(client, "/app").claim("other"))
    await settle(claim.complete(b""))


@pytest.mark.parametrize("limit", [0, 0.05, -1])
@pytest.mark.extended_except("sync-0.05", "asyncio-0")
async def test_recipe_waits_time_out(flavour: Flavour, hosts: str, limit: float) -> None:
    module = flavour.module
    async with flavour.open(hosts) as other, flavour.open(hosts) as client:
        held = await block_all_waits(module, other)
        for wait in WAITS.values():
            await refused(lambda wait=wait: wait(module, client, limit), CallTimeoutError)
        await unblock_all_waits(module, other, held)
        # A timeout of 0 still acquires a resource that is available.
        for name, wait in WAITS.items():
            assert await settle(wait(module, client, 0)) is not None or name == "barrier"


async def test_calls_time_out_while_disconnected(flavour: Flavour) -> None:
    server = pinfold.Server().start()
    async with flavour.open(server.address, session_timeout_ms=20_000) as client:
        states = client.states()
        assert await settle(client.get("/", timeout=0))
        server.stop()
        while await settle(states.next(30)) is not pinfold.SessionState.SUSPENDED:
            pass
        for limit in (0, 0.1):
            error = await refused(
                lambda limit=limit: client.get("/", timeout=limit), CallTimeoutError
            )
            assert error.outcome == "maybe_applied"
        lock = flavour.module.Lock(client, "/lock")
        await refused(lambda: lock.acquire(timeout=0), CallTimeoutError)
        await refused(lambda: client.add_watch("/", timeout=0.1), CallTimeoutError)


async def test_release_and_stop_return_while_disconnected(flavour: Flavour) -> None:
    module = flavour.module
    server = pinfold.Server().start()
    async with flavour.open(server.address, session_timeout_ms=20_000) as client:
        hold = await settle(module.Lock(client, "/lock").acquire())
        worker = await settle(module.Worker(client, "/app", "w", lambda _: None).start())
        cache = await settle(module.tree_cache(client, "/"))
        server.stop()
        started = time.monotonic()
        await refused(lambda: hold.release(timeout=0.1), CallTimeoutError)
        await settle(worker.stop(timeout=0.1))
        await settle(cache.close(timeout=5))
        assert not hold.held
        assert not await settle(hold.wait_lost())
        await settle(client.close())
        assert time.monotonic() - started < 10


def test_drain_continues_after_its_timeout(hosts: str) -> None:
    has_started, may_finish = threading.Event(), threading.Event()

    def handler(_: Any) -> bytes:
        has_started.set()
        may_finish.wait(30)
        return b"done"

    with pinfold.Client(hosts) as client, pinfold.Master(client, "/app", "m"):
        worker = pinfold.Worker(client, "/app", "w", handler).start()
        queue = pinfold.TaskQueue(client, "/app")
        task = queue.submit(b"")
        assert has_started.wait(30)
        with pytest.raises(CallTimeoutError):
            worker.drain(timeout=0.1)
        may_finish.set()
        assert queue.result(task, timeout=30).result == b"done"
        worker.drain()


async def test_huge_timeouts_are_accepted_and_invalid_ones_rejected(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client:
        lock = flavour.module.Lock(client, "/lock")
        for limit in (math.inf, 1e300, sys.maxsize):
            await settle((await settle(lock.acquire(timeout=limit))).release())
            assert await settle(client.get("/", timeout=limit))
        for call in (lock.acquire, lambda timeout: client.get("/", timeout=timeout)):
            with pytest.raises(ValueError, match="timeout is nan"):
                await settle(call(timeout=math.nan))
            with pytest.raises(TypeError, match=r"must be .*number"):
                await settle(call(timeout="5"))


BLOCKING_CALLS = [
    "lock.acquire()",
    "held.wait_lost()",
    "client.states().next()",
    "next(client.add_watch('/a'))",
    "pinfold.Worker(client, '/app', 'w', print).start().wait()",
    "pinfold.Queue(client, '/queue').take()",
    "[next(terms) for terms in [pinfold.LeaderElection(client, '/e').terms() for _ in 'ab']]",
]


@pytest.mark.parametrize("call", BLOCKING_CALLS)
@pytest.mark.extended_except("lock.acquire()")
def test_sigint_interrupts_each_blocking_call(hosts: str, call: str) -> None:
    script = f"""
        import os, signal, sys, threading
        import pinfold
        signal.signal(signal.SIGINT, signal.default_int_handler)
        with pinfold.Client(sys.argv[1]) as client:
            lock = pinfold.Lock(client, "/lock")
            held = lock.acquire()
            threading.Timer(0.5, os.kill, (os.getpid(), signal.SIGINT)).start()
            try:
                {call}
            except KeyboardInterrupt:
                print("interrupted")
    """
    done = run(script, hosts)
    assert done.stdout.strip() == "interrupted", done.stderr
