"""Finds out where a handler is, from another thread."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from types import FrameType, TracebackType
from typing import Any

_ATTEMPT = f"{__package__}.attempt"
_CALLERS = ("run", "run_async", "_call", "call", "cancellable", "<lambda>")
"""The functions of that module that call a handler or middleware. A handler can call the others."""


def current_traceback(thread: int, task: asyncio.Task[Any] | None) -> TracebackType | None:
    """Returns the frames of the handler that runs in ``task``, or else on ``thread``."""
    coroutine = None if task is None else task.get_coro()
    if coroutine is None or getattr(coroutine, "cr_running", False):
        frames = list(_callers(sys._current_frames().get(thread)))
    else:
        frames = list(_awaited(coroutine))[::-1]
    traceback = None
    for frame in frames:
        if frame.f_globals.get("__name__") == _ATTEMPT and frame.f_code.co_name in _CALLERS:
            return traceback
        traceback = TracebackType(traceback, frame, frame.f_lasti, frame.f_lineno or 0)
    # The thread has left the handler.
    return None


def _callers(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _awaited(awaitable: object) -> Iterator[FrameType]:
    """Yields the frames of a suspended coroutine, the outermost one first."""
    while frame := getattr(awaitable, "cr_frame", None) or getattr(awaitable, "gi_frame", None):
        yield frame
        awaitable = getattr(awaitable, "cr_await", None) or getattr(awaitable, "gi_yieldfrom", None)
