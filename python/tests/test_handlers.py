"""What a worker's handler may do wrong: the attempt fails with the reason, and the worker goes
on."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import textwrap
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio


class MuteError(Exception):
    """An exception that cannot even say what it is."""

    def __str__(self) -> str:
        raise RuntimeError("no words")


@asynccontextmanager
async def at_work(flavour: Flavour, hosts: str, handler: Any) -> AsyncIterator[Any]:
    """The queue of a worker for one task at a time. At the end it has to be alive still."""
    module = flavour.module

    def able(assignment: Any) -> Any:
        return b"alive" if assignment.payload == b"last" else handler(assignment)

    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app", "m", max_attempts=1)
        worker = module.Worker(client, "/app", "w", able)
        await settle(master.start())
        await settle(worker.start())
        queue = module.TaskQueue(client, "/app")
        yield queue
        last = await settle(queue.submit(b"last"))
        assert (await settle(queue.result(last, timeout=20))).result == b"alive"
        await settle(worker.stop())
        await settle(master.stop())


async def why(queue: Any, **options: Any) -> str:
    """Why a new task is given up."""
    task = await settle(queue.submit(b"", **options))
    error = await refused(lambda: queue.result(task, timeout=20), pinfold.TaskFailedError)
    return str(error)


async def test_a_result_that_the_server_refuses(flavour: Flavour, hosts: str) -> None:
    attempts: list[int] = []

    def handler(assignment: Any) -> bytes:
        attempts.append(assignment.attempt)
        return b"done"

    async with at_work(flavour, hosts, handler) as queue:
        everything, _ = await settle(queue._client.get_acl("/app/results"))
        reading = [pinfold.Acl(1 + 16, "world", "anyone")]
        await settle(queue._client.set_acl("/app/results", reading))
        reason = await why(queue, max_attempts=2, initial_backoff_ms=0)
        assert "NO_AUTH" in reason
        assert "/app/results/" in reason
        assert attempts == [1, 2]
        await settle(queue._client.set_acl("/app/results", everything))


@pytest.mark.parametrize(
    ("thrown", "said"),
    [
        (SystemExit(3), "SystemExit: 3"),
        (asyncio.CancelledError("inner"), "CancelledError: inner"),
        (ValueError("half a \ud83d"), "ValueError: half a ?"),
        (MuteError(), "MuteError"),
    ],
)
async def test_whatever_is_raised_is_told(
    flavour: Flavour, hosts: str, thrown: BaseException, said: str
) -> None:
    def handler(assignment: Any) -> bytes:
        raise thrown

    async with at_work(flavour, hosts, handler) as queue:
        assert said in await why(queue)


async def test_what_does_not_encode_is_told(flavour: Flavour, hosts: str) -> None:
    async with at_work(flavour, hosts, lambda _: "text") as queue:
        assert "TypeError" in await why(queue)
    to_json = flavour.module.Worker._with_json(lambda _: object())
    async with at_work(flavour, hosts, to_json) as queue:
        task = await settle(queue.submit(b"{}"))
        error = await refused(lambda: queue.result(task, timeout=20), pinfold.TaskFailedError)
        assert "not JSON serializable" in str(error)


async def test_no_result_is_an_empty_one(flavour: Flavour, hosts: str) -> None:
    async with at_work(flavour, hosts, lambda _: None) as queue:
        task = await settle(queue.submit(b""))
        assert (await settle(queue.result(task, timeout=20))).result == b""


async def test_a_handler_may_use_its_own_client(flavour: Flavour, hosts: str) -> None:
    module = flavour.module

    def handler(_: Any) -> bytes:
        with module.Lock(queue._client, "/lock").hold():
            task: str = module.submit(queue._client, "/other", b"next")
            return task.encode()

    async def coroutine(_: Any) -> bytes:
        async with module.Lock(queue._client, "/lock").hold():
            task: str = await module.submit(queue._client, "/other", b"next")
            return task.encode()

    own = handler if module is pinfold else coroutine
    async with at_work(flavour, hosts, own) as queue:
        result = await settle(queue.result(await settle(queue.submit(b"")), timeout=20))
        claim = await settle(module.TaskQueue(queue._client, "/other").claim("w"))
        assert (claim.task.encode(), claim.payload) == (result.result, b"next")


async def test_a_handler_that_hangs(hosts: str) -> None:
    gate = threading.Event()

    def handler(assignment: Any) -> bytes:
        gate.wait()
        return b"too late"

    async with at_work(Flavour(pinfold, None), hosts, handler) as queue:
        assert "not done within 200 ms" in await why(queue, start_to_close_ms=200)
        # The handler occupies the worker's only slot until it returns.
        gate.set()


async def test_a_system_without_another_thread(hosts: str) -> None:
    async with at_work(Flavour(pinfold, None), hosts, lambda _: b"") as queue:
        # More than there is.
        threading.stack_size(1 << 47)
        try:
            assert "can't start new thread" in await why(queue)
        finally:
            threading.stack_size(0)


@pytest.mark.extended
def test_a_handler_that_hangs_keeps_no_program_from_ending(hosts: str) -> None:
    script = """
        import sys, threading
        import pinfold

        began = threading.Event()

        def handler(assignment):
            began.set()
            threading.Event().wait()

        with (
            pinfold.Client(sys.argv[1]) as client,
            pinfold.Master(client, "/app", "m"),
            pinfold.Worker(client, "/app", "w", handler),
        ):
            pinfold.submit(client, "/app", b"")
            began.wait()
    """
    program = [sys.executable, "-c", textwrap.dedent(script), hosts]
    assert subprocess.run(program, timeout=60, check=False).returncode == 0


@pytest.mark.extended_except("sync")
async def test_a_handler_that_kills_its_process(flavour: Flavour) -> None:
    script = """
        import os, sys, time
        import pinfold

        client = pinfold.Client(sys.argv[1], session_timeout_ms=1000).connect()
        pinfold.Worker(client, "/app", "mortal", lambda _: os.kill(os.getpid(), 9)).start()
        time.sleep(60)
    """
    module = flavour.module
    # Short ticks, so that the dead session expires soon.
    with pinfold.Server(tick_time_ms=200) as server:
        async with flavour.open(server.address) as client:
            queue = module.TaskQueue(client, "/app")
            await settle(module.Master(client, "/app", "m").start())
            # The start of a task with a limit is recorded before its handler runs.
            task = await settle(queue.submit(b"", limit_key="mortal", max_running=1))
            program = [sys.executable, "-c", textwrap.dedent(script), server.address]
            # Nothing else waits for the loop.
            done = subprocess.run(program, timeout=60, check=False)  # noqa: ASYNC221
            assert done.returncode == -signal.SIGKILL
            await settle(module.Worker(client, "/app", "heir", lambda _: b"done").start())
            result = await settle(queue.result(task, timeout=30))
            assert (result.worker, result.attempt) == ("heir", 2)


async def test_what_runs_can_be_the_scope_of_a_block(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        for make in (flavour.module.Master, flavour.module.Worker):
            handler = {"handler": lambda _: None} if make is flavour.module.Worker else {}
            running = await settle(make(client, "/app", "x", **handler).start())
            if flavour.module is pinfold:
                with running as entered:
                    assert entered is running
            else:
                async with running as entered:
                    assert entered is running
            await settle(running.wait(30))
