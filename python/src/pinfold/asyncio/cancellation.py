"""Cancels the ``async with`` block of a lost resource, on every supported Python version.

Nested blocks share one cancellation, because a second one would interrupt their clean-up. Asyncio
has no public way to tell whether a task still handles a cancellation, so this module uses private
attributes of ``Task``. Older versions need more workarounds:

- Before 3.13, a ``TaskGroup`` that has failed can leave its task's count of cancellations too high.
- Before 3.12, ``asyncio.wait_for`` drops a cancellation that coincides with its result.
- Before 3.11, a task does not count its cancellations, so ours looks like the application's.
"""

from __future__ import annotations

import asyncio
import inspect
import itertools
import sys
import weakref
from collections.abc import Iterator
from typing import Any

from .._recipes import overrun

_CHECK_SECONDS = 0.02
"""How often to check whether the block has dropped its cancellation."""

_MAY_MISCOUNT = sys.version_info < (3, 13)
_MAY_DROP = sys.version_info < (3, 12)
_IS_COUNTED = sys.version_info >= (3, 11)

_sequence = itertools.count()
"""Orders the entries of blocks and the starts of cancellations."""


class _Notice(str):
    """The message of our cancellation. It is freed once no code handles that cancellation."""

    task_id: int


class _CountingCancel:
    """Replaces the ``cancel`` method of one task on Python 3.10, and counts the calls."""

    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._task = weakref.ref(task)
        self.count = 0

    def __call__(self, *arguments: Any, **keywords: Any) -> bool:
        self.count += 1
        task = self._task()
        return task is not None and type(task).cancel(task, *arguments, **keywords)


def cancelling(task: Any) -> int:
    """Returns the number of a task's pending cancellations, or 0 on Python 3.10."""
    return task.cancelling() if _IS_COUNTED and task is not None else 0


def _timed_futures(future: Any) -> Iterator[Any]:
    """Yields the future of each ``wait_for`` call that a cancellation of ``future`` reaches.

    Yields ``None`` for code that cannot be inspected, such as an asynchronous generator.
    """
    for child in getattr(future, "_children", ()):
        yield from _timed_futures(child)
    if not isinstance(future, asyncio.Task):
        return
    awaited: Any = future.get_coro()
    while inspect.iscoroutine(awaited) or inspect.isgenerator(awaited):
        if inspect.isgenerator(awaited):
            awaited = awaited.gi_yieldfrom
            continue
        if awaited.cr_code.co_name == "wait_for" and awaited.cr_frame is not None:
            timed = awaited.cr_frame.f_locals.get("fut")
            if asyncio.isfuture(timed):
                yield timed
        awaited = awaited.cr_await
    if awaited is not None and type(awaited).__name__ != "FutureIter":
        yield None
    yield from _timed_futures(getattr(future, "_fut_waiter", None))


class _Cancellation:
    """One request to cancel a task, on behalf of all lost blocks that the task was inside."""

    def __init__(self, task: Any, reason: str) -> None:
        self._task, self._reason = task, reason
        self.started = next(_sequence)
        self.block_count = 1
        """The number of lost blocks that have not exited yet."""
        self._timer: asyncio.TimerHandle | None = None
        if not _IS_COUNTED and not isinstance(task.cancel, _CountingCancel):
            task.cancel = _CountingCancel(task)
        # If a cancellation is on its way, it is no miscount, and our notice replaces its message.
        self._foreign_count = (
            cancelling(task) - task._must_cancel if _IS_COUNTED else task.cancel.count
        )
        self._send()

    def join(self) -> None:
        """Adds a lost block. Cancels the task again only once it stops handling the notice."""
        self.block_count += 1
        self._stop_timer()
        self._check()

    def leave(self, baseline: int, error: BaseException | None) -> bool:
        """Removes a block. Returns ``True`` if it was the last, and only we cancelled the task."""
        self.block_count -= 1
        if self.block_count > 0:
            return False
        self._stop_timer()
        # Withdraw our request even if the block has turned it into another exception.
        count: int = self._task.uncancel() if _IS_COUNTED else self._task.cancel.count
        if _IS_COUNTED and count <= baseline:
            return True
        return _MAY_MISCOUNT and count <= self._foreign_count and self._began_with_notice(error)

    def _send(self) -> None:
        task, notice = self._task, _Notice(self._reason)
        notice.task_id = id(task)
        self._notice = weakref.ref(notice)
        # On Python 3.10, we must not replace the message of a cancellation that is on its way.
        if _IS_COUNTED or not task._must_cancel:
            type(task).cancel(task, notice)
        if _MAY_DROP:
            timed = list(_timed_futures(task))
            self._timer = task.get_loop().call_later(_CHECK_SECONDS, self._check_dropped, timed)

    def _check_dropped(self, timed: list[Any]) -> None:
        # A `wait_for` that passes a cancellation on also cancels its future.
        if any(future is None or (future.done() and not future.cancelled()) for future in timed):
            self._check()
        else:
            # The block has received the cancellation, and may clean up after its `except` clause.
            self._check_later(overrun.OVERRUN_SECONDS)

    def _check_later(self, delay: float = _CHECK_SECONDS) -> None:
        self._timer = self._task.get_loop().call_later(delay, self._check)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check(self) -> None:
        task = self._task
        if task.done():
            return
        # A task keeps the message of a cancellation that it has already delivered.
        if task._cancel_message is self._notice() and not task._must_cancel:
            task._cancel_message = None
        if self._notice() is not None:
            self._check_later()
            return
        if _IS_COUNTED:
            task.uncancel()
        self._send()

    def _began_with_notice(self, error: BaseException | None) -> bool:
        """Returns ``True`` unless the task was already being cancelled when we cancelled it."""
        message = None
        while error is not None:
            if isinstance(error, asyncio.CancelledError):
                message = next(iter(error.args), None)
            error = error.__context__
        return isinstance(message, _Notice) and message.task_id == id(self._task)


_cancellations: weakref.WeakKeyDictionary[Any, weakref.WeakSet[_Cancellation]] = (
    weakref.WeakKeyDictionary()
)
"""The cancellations of each task. Their blocks keep them alive."""


class Block:
    """The part of the current task that runs inside one ``async with`` statement."""

    def __init__(self) -> None:
        self._task: Any = asyncio.current_task()
        self._baseline = cancelling(self._task)
        self._entered = next(_sequence)
        self._cancellation: _Cancellation | None = None

    def __enter__(self) -> Block:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        return self.exit(error)

    def cancel(self, reason: str) -> None:
        """Cancels the block. Its clean-up is not interrupted, however long it takes."""
        if self._task is None or self._task.done():
            return
        loop = self._task.get_loop()
        if self._task is asyncio.current_task(loop):
            # The task's next `await` may be outside the block.
            loop.call_soon(self.cancel, reason)
            return
        others = _cancellations.setdefault(self._task, weakref.WeakSet())
        for other in others:
            # A cancellation does not reach a block that is entered during its clean-up.
            if other.block_count > 0 and other.started > self._entered:
                self._cancellation = other
                other.join()
                return
        self._cancellation = _Cancellation(self._task, reason)
        others.add(self._cancellation)

    def exit(self, error: BaseException | None) -> bool:
        """Ends the block. Returns ``True`` if ``error`` is our cancellation and no one else's.

        If an enclosing block is lost too, returns ``False`` so that the cancellation reaches it.
        """
        self._task = None
        if self._cancellation is None:
            return False
        is_ours = self._cancellation.leave(self._baseline, error)
        return is_ours and isinstance(error, asyncio.CancelledError)
