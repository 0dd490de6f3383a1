"""Lets ``run`` wait for the executor calls of its work, which a cancellation does not stop.

asyncio does not report such calls, so this module wraps the method of the loop that starts them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Any

from .._client.executors import run_recorded
from .._dispatcher import logger
from .._recipes.work_hold import WorkHold
from .cancellation import cancelling

_ABANDON_SECONDS = 0.1
"""How long the work must continue after it has cancelled a call, as ``wait_for`` does, before the
call counts as abandoned. Such a call may hang, and must not block a later hand-over."""

_STUCK_SECONDS = 30
"""How long calls may outlast work that was not stopped before a warning is logged. After a stop,
the Rust core logs that warning."""

_TIMEOUTS = (TimeoutError, asyncio.TimeoutError)

_current: ContextVar[ExecutorCalls | None] = ContextVar("pinfold_executor_calls", default=None)


def _follows_timeout(error: BaseException) -> bool:
    """Returns ``True`` if ``error`` is a timeout, or was raised in place of one."""
    return any(isinstance(it, _TIMEOUTS) for it in (error, error.__cause__, error.__context__))


class ExecutorCalls:
    """A block of work that ends only when the executor calls that it still wanted have ended."""

    def __init__(self, hold: WorkHold) -> None:
        self._hold = hold
        self._loop = asyncio.get_running_loop()
        self._task = asyncio.current_task()
        self._calls: dict[Future[Any], asyncio.Future[Any]] = {}
        """The calls that may be running, each with the future that the work has received."""
        self._is_open = False

    async def __aenter__(self) -> None:
        _observe(self._loop)
        self._is_open = True
        self._token = _current.set(self)
        self._hold._alarm.enter()

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        # A task that the work has left behind, such as a connection pool's, can keep making calls.
        self._is_open = False
        # A coroutine that is closed by the garbage collector has left its context, and cannot wait.
        if isinstance(error, GeneratorExit):
            return
        _current.reset(self._token)

        has_given_up = self._is_undisturbed() and (error is None or _follows_timeout(error))
        running = [
            call
            for call, result in self._calls.items()
            if not call.done() and not (has_given_up and result.cancelled())
        ]
        try:
            if running:
                await self._wait_for(running)
        finally:
            self._hold._alarm.exit()

    def _add(self, call: Future[Any], result: asyncio.Future[Any]) -> None:
        def on_done(_: object) -> None:
            if result.cancelled():
                self._loop.call_later(_ABANDON_SECONDS, self._abandon, call)
            else:
                del self._calls[call]

        self._calls[call] = result
        result.add_done_callback(on_done)

    def _abandon(self, call: Future[Any]) -> None:
        if self._is_undisturbed():
            del self._calls[call]

    def _is_undisturbed(self) -> bool:
        """Returns ``True`` if only the work itself can have cancelled its calls."""
        return self._hold.held and not cancelling(self._task)

    async def _wait_for(self, calls: list[Future[Any]]) -> None:
        """Waits for ``calls``. A cancellation is raised afterwards, because it would release."""
        warning = None
        if self._hold.held:
            warning = self._loop.call_later(_STUCK_SECONDS, self._warn)
            # A call may run until it sees that the hold has ended.
            self._hold._supersede("the work has ended")

        has_ended = asyncio.Event()

        def wake(_: object) -> None:
            # This fails only if the loop has been closed.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(has_ended.set)

        cancellation = None
        for call in calls:
            call.add_done_callback(wake)
            while not call.done():
                try:
                    await has_ended.wait()
                except asyncio.CancelledError as error:
                    cancellation = error
                has_ended.clear()

        if warning is not None:
            warning.cancel()
        if cancellation is not None:
            raise cancellation

    def _warn(self) -> None:
        message = (
            "an executor call is still running %d s after its work has ended; "
            "no other process can take the %s at %s until it returns"
        )
        logger.warning(message, _STUCK_SECONDS, self._hold._called, self._hold.path)


def _observe(loop: asyncio.AbstractEventLoop) -> None:
    """Records the executor calls that work starts through ``loop`` from now on."""
    if hasattr(loop, "_pinfold_is_observed"):
        return
    attributes = {
        "run_in_executor": partial(_run_in_executor, loop.run_in_executor),
        "_pinfold_is_observed": True,
    }
    # A native loop may not accept attributes. Those of asyncio and uvloop do.
    with suppress(AttributeError):
        for name, value in attributes.items():
            setattr(loop, name, value)


def _run_in_executor(
    original: Callable[..., asyncio.Future[Any]],
    executor: Executor | None,
    func: Callable[..., Any],
    *args: Any,
) -> asyncio.Future[Any]:
    block = _current.get()
    # A thread of the work inherits its context, and may run another loop.
    if block is None or not block._is_open or block._loop is not asyncio._get_running_loop():
        return original(executor, func, *args)
    calls: list[Future[Any]] = []
    result = run_recorded(calls.append, original, executor, func, *args)
    for call in calls:
        block._add(call, result)
    return result
