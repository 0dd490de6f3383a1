"""Delivery of a recipe's events to a callback, one call at a time."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from .._dispatcher import logger
from ..errors import Error
from .given import check_function

OnError = Callable[[Error], object] | None


class Listener:
    """Calls an application's callback in order. An ``async def`` finishes before the next call.

    Only :meth:`close` may be called outside the thread or event loop that runs the callbacks.
    """

    def __init__(
        self, client: Any, subject: str, callback: Callable[..., object], on_error: OnError
    ) -> None:
        """``subject`` names the recipe in the log, if it fails and there is no ``on_error``."""
        if on_error is None:
            on_error = partial(logger.error, "%s has ended: %s", subject)
        check_function(client, "callback", callback)
        check_function(client, "on_error", on_error)
        self._native, self._router = client._native, client._router
        self._callback = self._router.checked(callback)
        self._on_error = self._router.checked(on_error)
        # Each call, with what follows it. The first one is running.
        self._calls: deque[tuple[Callable[[], object], Callable[[], object]]] = deque()
        self._is_closed = False

    def call(self, arguments: tuple[Any, ...], then: Callable[[], object]) -> None:
        """Calls the callback after the earlier calls, and ``then`` when it has finished."""
        self._add(partial(self._callback, *arguments), then)

    def fail(self, error: Exception) -> None:
        """Reports why the recipe has ended, after the earlier calls. Nothing follows this call."""
        self._add(partial(self._on_error, error), self.close)

    def close(self) -> None:
        """Drops the calls that have not started."""
        self._is_closed = True

    def _add(self, call: Callable[[], object], then: Callable[[], object]) -> None:
        self._calls.append((call, then))
        if len(self._calls) == 1:
            self._start()

    def _start(self) -> None:
        if self._is_closed or not self._native.is_open():
            self._calls.clear()
            return
        task = None
        try:
            task = self._calls[0][0]()
        finally:
            # The client logs the exception of a callback.
            if self._router.runs_coroutines and isinstance(task, asyncio.Task):
                task.add_done_callback(self._finish)
            else:
                self._finish()

    def _finish(self, _: object = None) -> None:
        _, then = self._calls.popleft()
        is_idle = not self._calls
        then()
        if not is_idle:
            self._router._run(self._start)
