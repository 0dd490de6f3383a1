"""Calls the async handlers of a worker in the application's process when their loop is free.

Until a job is admitted, the core can take it back without using an attempt. The event loop
therefore admits each job itself, just before it calls the handler.
"""

from __future__ import annotations

import asyncio
import queue
import threading
from collections.abc import Callable, Coroutine
from typing import Any

from .._recipes.tasks.context import current_task
from .._recipes.tasks.failure import GiveBack
from ..recipes import Assignment
from .event_loop import captured

_CHECK_SECONDS = 0.02
"""How often the thread of a waiting job checks whether the core has taken the job back."""

_Start = Callable[[], Coroutine[Any, Any, bytes]]
_Outcomes = queue.SimpleQueue[Callable[[], bytes]]


class AdmissionQueue:
    """The jobs that wait for an event loop.

    A turn on the loop belongs to no job: it takes whichever is the oldest when it comes. A loop
    whose steps outlast every deadline thus still starts the jobs that have been assigned again.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, admit: Callable[[int], bool]) -> None:
        self._loop, self._admit = loop, admit
        self._lock = threading.Lock()
        self._waiting: dict[Assignment, tuple[_Start, _Outcomes]] = {}
        # The number of turns that have been scheduled and have not come.
        self._turns = 0
        # The event loop keeps only a weak reference to a task.
        self._tasks: set[asyncio.Task[None]] = set()

    def run(self, it: Assignment, start: _Start) -> bytes:
        """Runs the coroutine of ``start`` on the loop, and blocks until it has returned.

        Raises :class:`GiveBack` without calling ``start`` if the core takes the job back first.
        """
        outcomes: _Outcomes = queue.SimpleQueue()
        with self._lock:
            self._waiting[it] = start, outcomes
            needs_turn = self._turns < len(self._waiting)
            self._turns += needs_turn
        if needs_turn:
            self._loop.call_soon_threadsafe(self._schedule_turn)

        while it in self._waiting:
            try:
                outcome = outcomes.get(timeout=_CHECK_SECONDS)
            except queue.Empty:
                if it.revoked and self._withdraw(it):
                    # The worker receives no job, not even for a thread, until it gets this answer.
                    self._admit(it.token)
                    raise GiveBack from None
            else:
                return outcome()
        return outcomes.get()()

    def _withdraw(self, it: Assignment) -> bool:
        with self._lock:
            return self._waiting.pop(it, None) is not None

    def _schedule_turn(self) -> None:
        task = self._loop.create_task(self._take_turn())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _take_turn(self) -> None:
        with self._lock:
            self._turns -= 1
            if (it := next(iter(self._waiting), None)) is None:
                return
            start, outcomes = self._waiting.pop(it)
        outcomes.put(await captured(self._call(it, start)))

    async def _call(self, it: Assignment, start: _Start) -> bytes:
        if not self._admit(it.token):
            raise GiveBack
        # The turn has the context of the job that scheduled it.
        current_task.set(it)
        return await start()
