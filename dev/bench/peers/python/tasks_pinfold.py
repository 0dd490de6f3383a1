"""Measures Pinfold's task queue, with the master and an asyncio worker in this process."""

import asyncio
import json
from contextlib import AsyncExitStack

import backlog

from pinfold import Assignment
from pinfold.asyncio import Client, Master, TaskQueue, Worker


class PinfoldQueue:
    def __init__(self, client: Client, name: str, capacity: int) -> None:
        self._client, self._root, self._capacity = client, f"/{name}", capacity
        self._queue = TaskQueue(client, self._root)
        self._running = AsyncExitStack()

    async def submit(self, payloads: list[str]) -> list[str]:
        return await self._queue.submit_many([payload.encode() for payload in payloads])

    async def drain(self, count: int) -> None:
        last_task = asyncio.Event()

        async def upper(assignment: Assignment) -> bytes:
            nonlocal count
            count -= 1
            if count == 0:
                last_task.set()
            return assignment.payload.upper()

        await self._running.enter_async_context(Master(self._client, self._root, "m1"))
        worker = Worker(self._client, self._root, handler=upper, capacity=self._capacity)
        await self._running.enter_async_context(worker)
        # `drain` watches the queue, so we call it only to wait for the last commits.
        await last_task.wait()
        await self._queue.drain()

    async def results(self, ids: list[str]) -> list[str]:
        stored = await asyncio.gather(*[self._queue.result(task) for task in ids])
        return [each.result.decode() for each in stored]

    async def run(self, payload: str) -> str:
        task = await self._queue.submit(payload.encode())
        return (await self._queue.result(task)).result.decode()

    async def close(self) -> None:
        await self._running.aclose()


async def main() -> None:
    args = backlog.parser().parse_args()
    async with Client(args.address) as client:
        report = await backlog.measure(
            args, lambda name: PinfoldQueue(client, name, args.concurrency)
        )
    print(json.dumps({"durability": "fsync before every reply", **report}))


asyncio.run(main())
