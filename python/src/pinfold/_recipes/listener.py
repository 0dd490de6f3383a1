"""Delivery of a recipe's events to a callback, one call at a time."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any

from .._client.callback_thread import wait_in_callback
from .._dispatcher import logger
from ..errors import Error
from .given import check_function

OnError = Callable[[Error], object] | None

JOIN_SECONDS = 10.0
"""How long the end of a ``with`` block waits for a callback, which may be waiting for the block."""
_POLL_SECONDS = 0.005

_current: ContextVar[Listener | None] = ContextVar("pinfold_listener", default=None)


class Listener:
    """Calls an application's callback in order. An ``async def`` finishes before the next call.

    Only :meth:`close` and :meth:`join` may be called outside the thread that runs the callbacks.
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
        self.subject = subject
        # The callbacks, and the tasks that they start, run in copies of this context.
        token = _current.set(self)
        try:
            self._callback = self._router.checked(callback)
            self._on_error = self._router.checked(on_error)
        finally:
            _current.reset(token)
        # Each call, with what follows it. The first one is running.
        self._calls: deque[tuple[Callable[[], object], Callable[[], object]]] = deque()
        self._is_closed = False

    @property
    def is_open(self) -> bool:
        """Whether further calls can start."""
        return not self._is_closed and self._native.is_open()

    def call(self, arguments: tuple[Any, ...], then: Callable[[], object]) -> None:
        """Calls the callback after the earlier calls, and ``then`` when it has finished."""
        self._add(partial(self._callback, *arguments), then)

    def call_latest(self, arguments: tuple[Any, ...]) -> None:
        """Calls the callback after the running call, in place of any call that waits."""
        while len(self._calls) > 1:
            self._calls.pop()
        self.call(arguments, lambda: None)

    def fail(self, error: Exception) -> None:
        """Reports why the recipe has ended, after the earlier calls. Nothing follows this call."""
        self._add(partial(self._on_error, error), self.close)

    def close(self) -> None:
        """Drops the calls that have not started."""
        self._is_closed = True

    def join(self) -> None:
        """Blocks until the running call has finished, unless this is called from inside it."""
        deadline = time.monotonic() + JOIN_SECONDS
        while self._must_wait(deadline):
            time.sleep(wait_in_callback(time.sleep, _POLL_SECONDS) or 0)

    async def join_async(self) -> None:
        """Waits like :meth:`join`. A cancellation, such as a leader's stop, is raised later."""
        deadline = time.monotonic() + JOIN_SECONDS
        cancellation = None
        while self._must_wait(deadline):
            try:
                await asyncio.sleep(_POLL_SECONDS)
            except asyncio.CancelledError as error:
                cancellation = error
        if cancellation is not None:
            try:
                raise cancellation
            finally:
                # A cycle through the traceback would make the task seem to be handling it still.
                del cancellation

    def _must_wait(self, deadline: float) -> bool:
        if not self._calls or _current.get() is self:
            return False
        if time.monotonic() < deadline:
            return True
        logger.error(
            "a callback of %s is still running %g s after the end of its block",
            self.subject,
            JOIN_SECONDS,
        )
        return False

    def _add(self, call: Callable[[], object], then: Callable[[], object]) -> None:
        self._calls.append((call, then))
        if len(self._calls) == 1:
            self._start()

    def _start(self) -> None:
        if not self.is_open:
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
