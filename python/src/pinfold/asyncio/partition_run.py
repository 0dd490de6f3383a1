"""Runs the work of ``Partitioner.run`` on tasks."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from typing import Any

from .._recipes.partition_run import Ownership, PartitionRun
from .cancellation import Block
from .executor_calls import ExecutorCalls

_RECEIVERS = 16
"""How many ownerships one turn of the event loop can start. Busy items make each turn long."""

_tasks: set[asyncio.Task[None]] = set()
"""The unfinished tasks of all runs. The event loop keeps only weak references to them."""


def _spawn(coroutine: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
    task = asyncio.create_task(coroutine, name=name)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


class TaskCalls:
    """Calls the work of each ownership in a task of its own."""

    def __init__(self, run: PartitionRun, work: Callable[[str, Any], object]) -> None:
        self._run, self._work = run, work
        self._running: set[asyncio.Task[None]] = set()

    async def serve(self) -> None:
        """Calls the work until the run stops. Then waits for that work, and leaves the group."""
        run = self._run
        with run.stopping_on_error():
            await run.begin()
            await asyncio.gather(*(self._receive() for _ in range(_RECEIVERS)))

        # Even after a further cancellation, no item is released while its work is still running.
        await asyncio.shield(_spawn(self._finish(), "pinfold-partitioner"))
        run.raise_error()

    async def _receive(self) -> None:
        with self._run.stopping_on_error():
            while not self._run.is_stopped and (hold := await self._run.next_item()):
                task = _spawn(self._call(hold), f"pinfold-partition-{hold._item}")
                self._running.add(task)
                task.add_done_callback(self._running.discard)

    async def _finish(self) -> None:
        self._run.stop()
        if self._running:
            await asyncio.wait(self._running)
        with self._run.stopping_on_error():
            await self._run.end()

    async def _call(self, hold: Ownership) -> None:
        with self._run.stopping_on_error():
            await self._run.end_item(hold, await self._work_on(hold))

    async def _work_on(self, hold: Ownership) -> BaseException | None:
        """Calls the work, and returns its error unless a loss or an outage explains it."""
        if self._run.is_stopped or not hold.held:
            return None
        try:
            async with ExecutorCalls(hold):
                with hold._working(), Block() as block:
                    hold.on_lost(block.cancel)
                    result = self._work(hold._item, hold)
                    if inspect.isawaitable(result):
                        await result
        except BaseException as error:
            return error
        return None
