"""Lets ``run`` wait for the executor calls of its work, which a cancellation does not stop."""

from __future__ import annotations

import asyncio
from concurrent.futures import Future
from contextvars import ContextVar
from typing import Any

from .._client import executors
from .._dispatcher import logger
from .._recipes.work_hold import WorkHold
from .cancellation import cancelling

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
        self._calls = executors.Calls(self._is_undisturbed)
        self._is_open = False

    async def __aenter__(self) -> None:
        executors.observe(self._loop, _find_owner)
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

        has_concluded = self._is_undisturbed() and (error is None or _follows_timeout(error))
        try:
            if unfinished := self._calls.unfinished(has_concluded):
                await self._wait_for(unfinished)
        finally:
            self._hold._alarm.exit()

    def _is_undisturbed(self) -> bool:
        """Returns ``True`` if only the work itself can have cancelled its calls."""
        return self._hold.held and not cancelling(self._task)

    async def _wait_for(self, calls: dict[Future[Any], bool]) -> None:
        warning = None
        if self._hold.held:
            # After a stop, the Rust core logs this warning.
            warning = self._loop.call_later(executors.HUNG_SECONDS, self._warn_if_stuck, calls)
            # A call may run until it sees that the hold has ended.
            self._hold._supersede("the work has ended")
        try:
            await executors.wait_for_calls(calls, self._warn_of_left_call)
        finally:
            if warning is not None:
                warning.cancel()

    def _warn_if_stuck(self, calls: dict[Future[Any], bool]) -> None:
        if any(is_own and not call.done() for call, is_own in calls.items()):
            message = (
                "an executor call is still running %d s after its work has ended; "
                "no other process can take the %s at %s until it returns"
            )
            logger.warning(message, executors.HUNG_SECONDS, self._hold._called, self._hold.path)

    def _warn_of_left_call(self) -> None:
        message = (
            "a task that the work has started is still in an executor call after %d s; "
            "the %s at %s no longer waits for it"
        )
        logger.warning(message, executors.HUNG_SECONDS, self._hold._called, self._hold.path)


def _find_owner() -> tuple[executors.Calls, asyncio.Task[Any] | None] | None:
    block = _current.get()
    # A thread of the work inherits its context, and may run another loop.
    if block is None or not block._is_open or block._loop is not asyncio._get_running_loop():
        return None
    return block._calls, block._task
