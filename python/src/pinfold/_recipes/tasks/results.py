"""The iterator over the results of a task queue or the progress of a task."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from contextlib import suppress

from ..._native import Op
from ..._vocabulary import ClosedError, Outcome, RecipeEvent, RecipeEventKind
from ...errors import from_native
from ..followed import Followed

_READ_AHEAD = 64
"""The number of unread events at which the native watch pauses."""


class Results(Followed):
    """An iterator that yields a :class:`RecipeEvent` for each task that finishes.

    A ``TASK_COMPLETED`` event has the task's ``result``. A ``TASK_DEAD`` event has the cause of
    the failure in ``reason``. If the watch fails, the iterator raises the error.
    """

    _stop_op = "task_queue_ignore"
    _given_by = "TaskQueue(client, root).results()"
    _on_taken: Callable[[], None] | None
    _has_failed = False

    def _begin(self) -> None:
        counter = itertools.count(1)

        def on_taken() -> None:
            taken = next(counter)
            if taken % (_READ_AHEAD // 2) == 0:
                self._limit_events(taken + _READ_AHEAD)

        self._on_taken = on_taken

    def _on_started(self) -> None:
        self._limit_events(_READ_AHEAD)

    def _limit_events(self, limit: int) -> None:
        # The call only fails if the client is closed, which also ends the iterator.
        with suppress(ClosedError):
            reply = self._client._submit(Op.recipe("task_queue_limit_events", self._recipe, limit))
            if asyncio.isfuture(reply):
                reply.add_done_callback(lambda done: done.cancelled() or done.exception())

    def _on_event(self, event: RecipeEvent) -> None:
        if event.kind is RecipeEventKind.SESSION_LOST:
            self._has_failed = True
            path, outcome = event.path or None, Outcome.NOT_APPLIED.value
            code, name = event.error_code, event.error_name
            self.end(from_native(code, name, event.reason, path, outcome, None))
        elif not self._has_failed:
            super()._on_event(event)
