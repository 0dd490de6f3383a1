"""Tests of the asyncio client with asyncio's tasks, event loops and threads."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import warnings
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import pytest

import pinfold
from pinfold.asyncio import Client, Lock, Worker


async def with_task_group(call: Callable[[], Any]) -> Any:
    """Runs ``call`` as a task in a ``TaskGroup`` and returns its result."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(call())
    return task.result()


async def with_timeout(call: Callable[[], Any]) -> Any:
    """Awaits ``call`` inside ``asyncio.timeout``."""
    async with asyncio.timeout(30):
        return await call()


async def with_wait(call: Callable[[], Any]) -> Any:
    """Runs ``call`` twice with ``asyncio.wait``, which accepts only futures."""
    done, _ = await asyncio.wait([call(), call()])
    return done.pop().result()


async def with_anyio(call: Callable[[], Any]) -> Any:
    """Awaits ``call`` in an anyio cancel scope while a task group runs a second call."""
    async with anyio.create_task_group() as group:
        group.start_soon(call)
        with anyio.fail_after(30):
            return await call()


RUNNERS: dict[str, Callable[[Callable[[], Any]], Any]] = {
    "await": lambda call: call(),
    "create_task": lambda call: asyncio.create_task(call()),
    "ensure_future": lambda call: asyncio.ensure_future(call()),
    "wait_for": lambda call: asyncio.wait_for(call(), 30),
    "gather": lambda call: first(asyncio.gather(call(), call())),
    "shield": lambda call: asyncio.shield(call()),
    "wait": with_wait,
    "anyio": with_anyio,
}
if sys.version_info >= (3, 11):
    RUNNERS |= {"TaskGroup": with_task_group, "timeout": with_timeout}


async def first(values: Any) -> Any:
    """Awaits a sequence and returns its first element."""
    return (await values)[0]


@pytest.mark.parametrize("runner", RUNNERS)
async def test_calls_work_with_each_asyncio_primitive(hosts: str, runner: str) -> None:
    async with Client(hosts) as client:
        await client.create("/a", b"1")
        assert (await RUNNERS[runner](lambda: client.get("/a"))).data == b"1"
        lock = Lock(client, "/lock")
        hold = await RUNNERS[runner](lambda: lock.try_acquire())
        assert hold is None or hold.held


async def test_other_threads_can_use_run_coroutine_threadsafe(hosts: str) -> None:
    loop = asyncio.get_running_loop()

    def work() -> list[Any]:
        calls = [client.create("/a", b"1"), client.get("/a"), client.get("/none", timeout=30)]
        answers = [asyncio.run_coroutine_threadsafe(call, loop) for call in calls]
        return [answer.exception(30) or answer.result() for answer in answers]

    async with Client(hosts) as client:
        created, data, missing = await asyncio.to_thread(work)
    assert (created.path, data.data) == ("/a", b"1")
    assert isinstance(missing, pinfold.NoNodeError)


async def test_acquire_cancelled_before_its_first_step_leaves_the_lock_free(hosts: str) -> None:
    async with Client(hosts) as client, Client(hosts) as other:
        task = asyncio.create_task(Lock(client, "/unstarted").acquire())
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert (await Lock(other, "/unstarted").acquire(timeout=30)).held


async def test_a_closed_client_does_not_connect(hosts: str) -> None:
    client = Client(hosts)
    await client.connect()
    await client.close()
    with pytest.raises(pinfold.ClosedError):
        await client.connect()


async def test_acquire_cancelled_while_waiting_leaves_the_lock_free(hosts: str) -> None:
    async with Client(hosts) as client, Client(hosts) as other:
        held = await Lock(other, "/lock").acquire()
        waiting = asyncio.create_task(Lock(client, "/lock").acquire())
        while len(await Lock(other, "/lock").participants()) < 2:
            pass
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        await held.release()
        assert (await Lock(other, "/lock").acquire(timeout=30)).held


def test_client_keeps_its_session_across_event_loops(hosts: str) -> None:
    client = Client(hosts)
    worker = Worker(client, "/app", "w", lambda _: b"done")
    states: list[pinfold.SessionState] = []
    client.on_state(states.append)

    async def begin() -> None:
        await client.connect()
        await client.create("/e", mode=pinfold.CreateMode.EPHEMERAL)
        # This loop is closed before the response can be delivered to the callback.
        client.get("/").add_done_callback(print)

    async def run_task() -> str:
        assert await client.exists("/e")
        async with worker, pinfold.asyncio.Master(client, "/app", "m"):
            queue = pinfold.asyncio.TaskQueue(client, "/app")
            return (await queue.result(await queue.submit(b""), timeout=30)).worker

    with pytest.raises(RuntimeError, match="in a coroutine"):
        client.get("/")
    asyncio.run(begin())
    session = client.session_id
    assert asyncio.run(run_task()) == "w"
    assert client.session_id == session
    assert pinfold.SessionState.CONNECTED in states
    # Closing works even when no event loop is running.
    client.close()
    with pytest.raises(pinfold.ClosedError):
        asyncio.run(run_task())


def test_client_can_alternate_between_open_loops(hosts: str) -> None:
    loops = [asyncio.new_event_loop(), asyncio.new_event_loop()]
    client = Client(hosts)
    loops[0].run_until_complete(client.connect())
    pending = client.create("/a")
    for loop in loops * 2:

        async def root() -> Any:
            return await client.exists("/")

        assert loop.run_until_complete(root())
    assert loops[0].run_until_complete(pending).path == "/a"
    loops[0].run_until_complete(close(client))
    for loop in loops:
        loop.close()


async def test_awaiting_in_a_second_running_loop_raises(hosts: str) -> None:
    async with Client(hosts) as client:

        async def use_in_other_loop() -> None:
            await client.get("/")

        # Block this loop, because any loop can await a reply that has already been delivered.
        with ThreadPoolExecutor() as pool, pytest.raises(RuntimeError, match="different loop"):
            pool.submit(asyncio.run, use_in_other_loop()).result()
        assert await client.exists("/")


def test_forked_child_cannot_use_the_parents_client(hosts: str) -> None:
    client = Client(hosts)
    asyncio.run(client.connect())
    with warnings.catch_warnings():
        # Python warns about forking a multi-threaded process, which this test does on purpose.
        warnings.simplefilter("ignore")
        child = os.fork()
    if child == 0:
        code = 1
        try:
            asyncio.run(client.connect())
        except pinfold.ForkedError:
            asyncio.run(close(client))
            code = 7
        finally:
            os._exit(code)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
    asyncio.run(close(client))


async def close(client: Client) -> None:
    """Closes ``client`` from inside a coroutine."""
    await client.close()


async def test_watch_next_honours_its_timeout(hosts: str) -> None:
    async with Client(hosts) as client:
        async with await client.add_watch("/a") as watch:
            assert await watch.next(0.01) is None
            await client.create("/a")
            event = await watch.next(30)
            assert event is not None
            assert event.path == "/a"
            # An event that has already arrived is returned even with a timeout of 0.
            await client.set("/a", b"")
            await client.sync("/")
            assert await watch.next(0)


def test_call_from_a_thread_raises_if_the_client_has_no_loop(hosts: str) -> None:
    client = Client(hosts)
    errors: list[BaseException] = []

    def work() -> None:
        try:
            client.get("/")
        except RuntimeError as error:
            errors.append(error)

    thread = threading.Thread(target=work)
    thread.start()
    thread.join()
    assert len(errors) == 1
    client.close()
