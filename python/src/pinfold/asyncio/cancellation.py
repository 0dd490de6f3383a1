"""Cancels the ``async with`` block of a lost resource, on every supported Python version.

Older versions need two workarounds. They use private attributes of ``Task``, which is safe because
those versions no longer change.

- Before 3.12, ``asyncio.wait_for`` drops a cancellation that coincides with its result.
- Before 3.11, a task does not count its cancellations, so ours looks like the application's.
"""

from __future__ import annotations

import asyncio
import sys
import weakref
from typing import Any

_CHECK_SECONDS = 0.02
"""How often to check whether the block has dropped its cancellation."""

_MAY_DROP = sys.version_info < (3, 12)
_IS_COUNTED = sys.version_info >= (3, 11)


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


class Block:
    """The part of the current task that runs inside one ``async with`` statement."""

    def __init__(self) -> None:
        self._task: Any = asyncio.current_task()
        self._baseline = cancelling(self._task)
        self._is_cancelled = False
        self._timer: asyncio.TimerHandle | None = None

    def cancel(self, reason: str) -> None:
        """Cancels the block. Its clean-up is not interrupted, however long it takes."""
        if self._task is None or self._task.done():
            return
        self._is_cancelled = True
        if not _IS_COUNTED:
            if not isinstance(self._task.cancel, _CountingCancel):
                self._task.cancel = _CountingCancel(self._task)
            self._baseline = self._task.cancel.count
        self._send(reason)

    def _send(self, reason: str) -> None:
        task, notice = self._task, _Notice(reason)
        notice.task_id = id(task)
        # On Python 3.10, we must not replace the message of a cancellation that is on its way.
        if _IS_COUNTED or not task._must_cancel:
            type(task).cancel(task, notice)
        if _MAY_DROP:
            self._check_later(reason, weakref.ref(notice))

    def _check_later(self, reason: str, notice: weakref.ref[_Notice]) -> None:
        self._timer = self._task.get_loop().call_later(_CHECK_SECONDS, self._check, reason, notice)

    def _check(self, reason: str, notice: weakref.ref[_Notice]) -> None:
        task = self._task
        if task.done():
            return
        # A task keeps the message of a cancellation that it has already delivered.
        if task._cancel_message is notice() and not task._must_cancel:
            task._cancel_message = None
        if notice() is not None:
            self._check_later(reason, notice)
            return
        if _IS_COUNTED:
            task.uncancel()
        self._send(reason)

    def exit(self, error: BaseException | None) -> bool:
        """Ends the block. Returns ``True`` if ``error`` is our cancellation and no one else's."""
        if self._timer is not None:
            self._timer.cancel()
        if not self._is_cancelled:
            return False
        if _IS_COUNTED:
            # Withdraw our request even if the block has turned it into another exception.
            is_ours: bool = self._task.uncancel() <= self._baseline
        else:
            is_ours = self._task.cancel.count == self._baseline and self._began_with_notice(error)
        return is_ours and isinstance(error, asyncio.CancelledError)

    def _began_with_notice(self, error: BaseException | None) -> bool:
        """Returns ``True`` unless the task was already being cancelled when we cancelled it."""
        message = None
        while error is not None:
            if isinstance(error, asyncio.CancelledError):
                message = next(iter(error.args), None)
            error = error.__context__
        return isinstance(message, _Notice) and message.task_id == id(self._task)
