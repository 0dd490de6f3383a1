"""Callbacks that are ``async def``. The asyncio client runs them, and the other client warns."""

from __future__ import annotations

import asyncio
import inspect
import sys
import warnings
from collections.abc import Callable
from types import FrameType
from typing import Any


class TaskStarter:
    """Runs the coroutines that callbacks return as tasks, and keeps them alive until they end."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()

    def wrap(self, callback: Callable[..., object]) -> Callable[..., asyncio.Task[Any] | None]:
        """Returns a function that calls ``callback``, and returns a task for its coroutine."""

        def call(*arguments: Any) -> asyncio.Task[Any] | None:
            # This excludes an `Answer`, which needs no task to make progress.
            if not inspect.iscoroutine(result := callback(*arguments)):
                return None
            task = asyncio.get_running_loop().create_task(result)
            self._tasks.add(task)
            task.add_done_callback(self._finish)
            return task

        return call

    def _finish(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            context = {"message": "a callback raised", "exception": error, "task": task}
            task.get_loop().call_exception_handler(context)


def is_async(function: object) -> bool:
    """Returns ``True`` if ``function`` or its ``__call__`` method is an ``async def``."""
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def cannot_await(function: object) -> str:
    """Returns the message for an async function that was passed to the synchronous client."""
    return (
        f"{function!r} is an async function, which pinfold.Client never runs; "
        "pass a plain function, or use pinfold.asyncio.Client"
    )


def warn_if_async(callback: Callable[[Any], object]) -> None:
    """Warns the application that the synchronous client cannot run an ``async def`` callback."""
    if not is_async(callback):
        return
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame is not None and frame.f_globals.get("__name__", "").startswith("pinfold."):
        frame, level = frame.f_back, level + 1
    warnings.warn(cannot_await(callback), RuntimeWarning, stacklevel=level)
