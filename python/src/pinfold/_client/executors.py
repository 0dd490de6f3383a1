"""Tracks the calls of ``loop.run_in_executor``, which continue after their futures are cancelled.

asyncio does not report such calls, so this module wraps the method of the loop that starts them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from concurrent.futures import Executor, Future
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Any

HUNG_SECONDS = 30.0
"""The limit of a wait for work that may be hung, or may belong to someone else."""

_GIVE_UP_SECONDS = 0.1
"""How long the work must continue after it has cancelled a call, as ``wait_for`` does, before the
call counts as given up. Such a call may hang, and nothing must wait for it."""

Record = Callable[["Future[Any]"], object]

FindOwner = Callable[[], "tuple[Calls, asyncio.Task[Any] | None] | None"]
"""Returns the record and the task of the work to which the calling code belongs, if any."""


@dataclass(slots=True)
class _Call:
    result: asyncio.Future[Any]
    """The future that the work has received."""
    is_direct: bool
    """Whether the work's own task has made the call."""
    is_given_up: bool = False


class Calls:
    """The executor calls of one piece of work: the function of a ``run``, or an attempt.

    :param is_undisturbed: Returns ``True`` if only the work itself can have cancelled its calls.
    """

    def __init__(self, is_undisturbed: Callable[[], bool]) -> None:
        self._is_undisturbed = is_undisturbed
        # The calls that may be running. An executor's thread can remove one.
        self._calls: dict[Future[Any], _Call] = {}

    def add(self, call: Future[Any], result: asyncio.Future[Any], is_direct: bool) -> None:
        self._calls[call] = _Call(result, is_direct)
        result.add_done_callback(partial(self._on_result, call))

    def _on_result(self, call: Future[Any], result: asyncio.Future[Any]) -> None:
        if result.cancelled():
            call.add_done_callback(self._calls.pop)
            result.get_loop().call_later(_GIVE_UP_SECONDS, self._give_up, call)
        else:
            del self._calls[call]

    def _give_up(self, call: Future[Any]) -> None:
        if (details := self._calls.get(call)) is not None:
            details.is_given_up = self._is_undisturbed()

    def are_running(self) -> bool:
        """Returns ``True`` if any call is running, even one that the work has given up."""
        return not all(call.done() for call in self._calls.copy())

    def unfinished(self, has_concluded: bool) -> dict[Future[Any], bool]:
        """Returns the calls that outlast the ended work, each with whether it is certainly its own.

        The call of another task can be a shielded step, or belong to a shared background task.
        Work that ``has_concluded`` by itself has awaited all the tasks that it wants.
        """
        unfinished = {}
        for call, details in self._calls.copy().items():
            is_cancelled = details.result.cancelled()
            is_wanted = not has_concluded or (details.is_direct and not is_cancelled)
            if is_wanted and not details.is_given_up and not call.done():
                unfinished[call] = details.is_direct or is_cancelled
        return unfinished


async def wait_for_calls(calls: dict[Future[Any], bool], warn: Callable[[], object]) -> None:
    """Waits for the result of :meth:`Calls.unfinished`, but only ``HUNG_SECONDS`` for the calls
    that may not be the work's own. Calls ``warn`` if it leaves one of those running.

    A cancellation is raised afterwards, because it would release the caller's hold.
    """
    loop, has_changed = asyncio.get_running_loop(), asyncio.Event()
    awaited, cancellation = set(calls), None

    def wake(_: object) -> None:
        # This fails only if the loop has been closed.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(has_changed.set)

    def expire() -> None:
        overdue = [call for call, is_own in calls.items() if not is_own and not call.done()]
        awaited.difference_update(overdue)
        has_changed.set()
        if overdue:
            warn()

    timer = loop.call_later(HUNG_SECONDS, expire)
    for call in calls:
        call.add_done_callback(wake)
        while call in awaited and not call.done():
            try:
                await has_changed.wait()
            except asyncio.CancelledError as error:
                cancellation = error
            has_changed.clear()

    timer.cancel()
    if cancellation is not None:
        raise cancellation


def call_when_done(calls: Collection[Future[Any]], callback: Callable[[], object]) -> None:
    """Calls ``callback`` once all ``calls`` have ended, on any thread."""
    if (running := next((call for call in calls if not call.done()), None)) is None:
        callback()
    else:
        running.add_done_callback(lambda _: call_when_done(calls, callback))


def observe(loop: asyncio.AbstractEventLoop, find_owner: FindOwner) -> None:
    """Adds each later executor call of ``loop`` to the record that ``find_owner`` returns."""
    if not hasattr(loop, "_pinfold_finders"):
        finders: list[FindOwner] = []
        attributes = {
            "run_in_executor": partial(_run_in_executor, finders, loop.run_in_executor),
            "_pinfold_finders": finders,
        }
        # A native loop may not accept attributes. Those of asyncio and uvloop do.
        with suppress(AttributeError):
            for name, value in attributes.items():
                setattr(loop, name, value)
    if find_owner not in (finders := getattr(loop, "_pinfold_finders", [])):
        finders.append(find_owner)


def _run_in_executor(
    finders: list[FindOwner],
    original: Callable[..., asyncio.Future[Any]],
    executor: Executor | None,
    func: Callable[..., Any],
    *args: Any,
) -> asyncio.Future[Any]:
    owners = [owner for find in finders if (owner := find()) is not None]
    if not owners:
        return original(executor, func, *args)

    calls: list[Future[Any]] = []
    result = _run_recorded(calls.append, original, executor, func, *args)
    caller = asyncio.current_task(result.get_loop())
    for (record, task), call in product(owners, calls):
        record.add(call, result, is_direct=caller is not None and caller is task)
    return result


def _run_recorded(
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
