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

    def wrap(self, callback: Callable[[Any], object]) -> Callable[[Any], None]:
        """Returns a function that calls ``callback``, and starts any coroutine that it returns."""

        def call(argument: Any) -> None:
            # This excludes an `Answer`, which needs no task to make progress.
            if inspect.iscoroutine(result := callback(argument)):
                task = asyncio.get_running_loop().create_task(result)
                self._tasks.add(task)
                task.add_done_callback(self._finish)

        return call

    def _finish(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            context = {"message": "a callback raised", "exception": error, "task": task}
            task.get_loop().call_exception_handler(context)


def warn_if_async(callback: Callable[[Any], object]) -> None:
    """Warns the application that the synchronous client cannot run an ``async def`` callback."""
    if not any(map(inspect.iscoroutinefunction, (callback, type(callback).__call__))):
        return
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame is not None and frame.f_globals.get("__name__", "").startswith("pinfold."):
        frame, level = frame.f_back, level + 1
    message = (
        f"{callback!r} is an async function, which pinfold.Client never runs; "
        "pass a plain function, or use pinfold.asyncio.Client"
    )
    warnings.warn(message, RuntimeWarning, stacklevel=level)
