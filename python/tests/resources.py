"""Checks that heavy use of the client does not leak memory, threads or file descriptors.

    python tests/resources.py HOST:PORT [SCALE]

SCALE multiplies the amount of work. With the default of 1, a run takes several minutes. The server
must run in a separate process.
"""

from __future__ import annotations

import asyncio
import gc
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from conftest import settle

import pinfold

BATCH = 500
"""The number of calls or watches that are pending at the same time."""
WORKERS = 20
MAX_GROWTH = {"threads": 0, "files": 0, "objects": 1000, "MiB": 24}
"""The allowed growth of each resource. The allocator keeps some of the memory that is freed."""


async def run_concurrently(client: Any, calls: Iterable[Callable[[Any], Any]]) -> None:
    """Runs ``calls`` concurrently and waits for all of them. Some are expected to fail."""
    if isinstance(client, pinfold.asyncio.Client):
        await asyncio.gather(*[call(client) for call in calls], return_exceptions=True)
        return
    with client.pipeline() as pipeline:
        pending = [call(pipeline) for call in calls]
    for answer in pending:
        try:
            answer.result()
        except pinfold.NoNodeError:
            continue


async def operations(_: Any, client: Any, count: int) -> None:
    """Runs ``count`` operations, four on each znode."""

    def calls(name: str) -> Iterator[Callable[[Any], Any]]:
        yield lambda target: target.create(name, b"some data")
        yield lambda target: target.get(name)
        yield lambda target: target.get(f"{name}/absent")
        yield lambda target: target.delete(name)

    for start in range(0, count // 4, BATCH // 4):
        names = [f"/{number}" for number in range(start, start + BATCH // 4)]
        await run_concurrently(client, [call for name in names for call in calls(name)])


def watch_once(path: str, callback: Callable[[Any], None], target: Any) -> Any:
    """Reads ``path`` and sets a one-shot watch on it."""
    return target.get(path, watch=callback)


async def watches(_: Any, client: Any, count: int) -> None:
    """Sets and triggers ``count`` watches, of which half are one-shot and half are persistent."""
    path = (await settle(client.create("/watched"))).path
    for _ in range(0, count, BATCH):
        events: list[Any] = []
        # Equal callbacks would share one watch.
        reads = [partial(watch_once, path, partial(events.append)) for _ in range(BATCH // 2)]
        await run_concurrently(client, reads)
        persistent = [await settle(client.add_watch(path)) for _ in range(BATCH // 2)]
        await settle(client.set(path, b""))
        for watch in persistent:
            assert await settle(watch.next())
            await settle(watch.remove())
        while len(events) < BATCH // 2:
            await settle(client.sync(path))
    await settle(client.delete(path))


async def connects(module: Any, _: Any, count: int) -> None:
    """Opens and closes ``count`` sessions."""
    for _ in range(count):
        client = module.Client(hosts)
        await settle(client.connect())
        await settle(client.close())


async def workers(module: Any, client: Any, count: int) -> None:
    """Starts and stops ``count`` workers, and submits one task per worker."""
    master = await settle(module.Master(client, "/app", "m").start())
    queue = module.TaskQueue(client, "/app")
    for start in range(0, count, WORKERS):
        numbers = range(start, min(start + WORKERS, count))
        group = [module.Worker(client, "/app", f"w{n}", lambda task: task.payload) for n in numbers]
        for worker in group:
            await settle(worker.start())
        for task in await settle(queue.submit_many([b"x"] * len(group))):
            assert (await settle(queue.result(task))).result == b"x"
            await settle(queue.forget(task))
        for worker in group:
            await settle(worker.stop())
            await settle(worker.wait())
    await settle(master.stop())
    await settle(master.wait())


WORKLOADS = {operations: 1_000_000, watches: 100_000, connects: 10_000, workers: 300}


def resource_usage() -> dict[str, int]:
    """Returns the current resource usage of this process."""
    gc.collect()
    process = Path("/proc/self")
    pages = int((process / "statm").read_text().split()[1])
    return {
        "threads": len(list((process / "task").iterdir())),
        "files": len(list((process / "fd").iterdir())),
        "objects": len(gc.get_objects()),
        "MiB": pages * os.sysconf("SC_PAGE_SIZE") >> 20,
    }


async def wait_for_usage(before: dict[str, int]) -> dict[str, int]:
    """Returns the resource usage once it is back within the limits, or after about 5 seconds."""
    for _ in range(100):
        now = resource_usage()
        if all(
            now[resource] <= before[resource] + growth for resource, growth in MAX_GROWTH.items()
        ):
            break
        await asyncio.sleep(0.05)
    return now


async def measure(module: Any, scale: float) -> None:
    """Runs every workload with the client from ``module`` and checks for leaks."""
    # Use a long session timeout, so that a busy machine does not fail the test.
    client = module.Client(hosts, session_timeout_ms=40_000)
    await settle(client.connect())
    for work, full_count in WORKLOADS.items():
        count = int(full_count * scale) or 1
        # Warm up first, so that one-time allocations such as pools do not count as leaks.
        await work(module, client, count // 5 + 1)
        before, started = resource_usage(), time.monotonic()
        await work(module, client, count)
        seconds, after = time.monotonic() - started, await wait_for_usage(before)
        changes = ", ".join(f"{name} {before[name]} -> {after[name]}" for name in before)
        print(f"{module.__name__}: {count} {work.__name__} in {seconds:.0f} s: {changes}")
        for resource, growth in MAX_GROWTH.items():
            assert after[resource] <= before[resource] + growth, resource
    await settle(client.close())


if __name__ == "__main__":
    hosts = sys.argv[1]
    for flavour in (pinfold, pinfold.asyncio):
        asyncio.run(measure(flavour, float(sys.argv[2]) if len(sys.argv) > 2 else 1))
