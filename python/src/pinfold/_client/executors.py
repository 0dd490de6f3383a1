"""Tracks a call of ``loop.run_in_executor``, which continues after its future is cancelled."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any

Record = Callable[["Future[Any]"], object]


def run_recorded(
    record: Record,
    original: Callable[..., asyncio.Future[Any]],
    executor: Executor | None,
    func: Callable[..., Any],
    *args: Any,
) -> asyncio.Future[Any]:
    """Calls ``original``, which is a loop's ``run_in_executor``.

    ``record`` receives a future that is done once the call has ended, or can no longer start.
    """
    if executor is not None:
        return original(_RecordingExecutor(executor, record), func, *args)

    # The default executor is private to the loop, so the function reports its own end.
    call = _ReportingCall(func)
    result = original(None, call, *args)
    result.add_done_callback(lambda _: call.ended.cancel())
    record(call.ended)
    return result


class _RecordingExecutor(Executor):
    """Passes calls to ``executor`` unchanged, because it may send them to another process."""

    def __init__(self, executor: Executor, record: Record) -> None:
        self._executor, self._record = executor, record

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        future = self._executor.submit(fn, *args, **kwargs)
        # Some executors return an asyncio future, which says nothing about the call once cancelled.
        if isinstance(future, Future):
            self._record(future)
        return future


class _ReportingCall:
    """A function for the default executor. ``ended`` can only be cancelled before the call."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function
        self.ended: Future[None] = Future()

    def __call__(self, *args: Any) -> Any:
        if not self.ended.set_running_or_notify_cancel():
            return None
        try:
            return self._function(*args)
        finally:
            self.ended.set_result(None)

    def __reduce__(self) -> tuple[Any, ...]:
        """Gives the plain function to a default executor that has processes or interpreters."""
        return partial, (self._function,)
