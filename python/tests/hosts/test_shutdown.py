"""Tests ``run``, which handles signals, and stopping a recipe that has already stopped."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
import time
from typing import Any

import pytest
from conftest import Flavour, settle

import pinfold
import pinfold.asyncio

SIGNALS = (signal.SIGTERM, signal.SIGINT)


def wait_until_draining(client: pinfold.Client) -> None:
    """Waits until worker ``w`` has told the master that it accepts no more tasks."""
    with client.add_watch("/app/workers/w") as changes:
        while b'"capacity":0' not in client.get("/app/workers/w").data:
            next(changes)


async def run_worker(flavour: Flavour, hosts: str, handler: Any) -> None:
    """Runs a worker on the main thread, and the blocking ``handler`` on another thread."""

    async def in_thread(assignment: pinfold.Assignment) -> Any:
        return await asyncio.to_thread(handler, assignment)

    previous = [signal.getsignal(number) for number in SIGNALS]
    async with flavour.open(hosts) as client:
        worker = flavour.module.Worker(client, "/app", "w", in_thread)
        await settle(worker.run(grace=100))
    assert [signal.getsignal(number) for number in SIGNALS] == previous


@pytest.mark.parametrize("number", SIGNALS)
async def test_signal_lets_the_running_task_finish(
    flavour: Flavour, hosts: str, number: int
) -> None:
    def handler(_: pinfold.Assignment) -> bytes:
        os.kill(os.getpid(), number)
        wait_until_draining(client)
        return b"finished"

    with pinfold.Client(hosts) as client, pinfold.Master(client, "/app"):
        queue = pinfold.TaskQueue(client, "/app")
        first, second = queue.submit_many([b"", b""])
        await run_worker(flavour, hosts, handler)
        assert queue.result(first, timeout=60).result == b"finished"
        assert queue.status(second).state == "waiting"


async def test_second_signal_returns_the_running_task(flavour: Flavour, hosts: str) -> None:
    stopped = threading.Event()

    def handler(_: pinfold.Assignment) -> None:
        os.kill(os.getpid(), signal.SIGTERM)
        wait_until_draining(client)
        time.sleep(0.55)  # an earlier signal would be a copy
        os.kill(os.getpid(), signal.SIGTERM)
        stopped.wait()

    with pinfold.Client(hosts) as client, pinfold.Master(client, "/app"):
        queue = pinfold.TaskQueue(client, "/app")
        task = queue.submit(b"")
        try:
            await run_worker(flavour, hosts, handler)
        finally:
            stopped.set()
        status = queue.status(task)
        assert (status.state, status.attempt) == ("waiting", 1)


async def test_one_signal_stops_every_recipe_on_the_loop(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client:
        worker = module.Worker(client, "/app", handler=lambda _: os.kill(os.getpid(), SIGNALS[0]))
        task = await module.submit(client, "/app", b"")
        await asyncio.gather(worker.run(), module.Master(client, "/app").run())
        assert (await module.TaskQueue(client, "/app").status(task)).state == "done"


async def test_stopping_a_stopped_recipe_succeeds(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        master = await settle(flavour.module.Master(client, "/app").start())
        worker = await settle(flavour.module.Worker(client, "/app", handler=print).start())
        await settle(worker.drain())
        for step in (worker.stop, worker.drain, worker.run, master.stop, master.stop, master.run):
            await settle(step())
    await settle(worker.stop())
    await settle(master.stop())
