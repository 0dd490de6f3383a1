"""The awaitable result type of the asyncio client's methods."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine, Generator
from typing import Any, TypeVar

from .._native import Client

T = TypeVar("T")


class _Pending(asyncio.Future[T]):
    """The base class of :class:`Answer`, which is a future but not a coroutine."""

    is_won = False
    """Whether the result is a resource that must be released if no task receives it."""
    give_back: Callable[[], object] | None = None
    """The function that releases the resource. It is set once the result has arrived."""
    _waiter_count = 0
    _native: Client | None = None
    _ticket = 0

    def cancel(self, msg: object = None) -> bool:
        """Stops waiting, as ``asyncio.wait_for`` does. A write is not sent in a later session."""
        if self._native is not None and not self.done():
            self._native.report_timeout(self._ticket)
        return super().cancel(msg)

    def __bool__(self) -> bool:
        # Libraries test futures with `if`, so only a resource that no task has awaited refuses.
        # The `repr` of a task also tests its coroutine, which may not have started yet.
        if not self.is_won or self._waiter_count > 0 or self.cancelled():
            return True
        if sys._getframe(1).f_globals.get("__name__", "").startswith("asyncio."):
            return True
        raise TypeError("this call of the asyncio client has no truth value; await it first")

    def __await__(self) -> Generator[Any, None, T]:
        return self._await_resource() if self.is_won else super().__await__()

    def _await_resource(self) -> Generator[Any, None, T]:
        # A task can be cancelled after the result arrives but before the task resumes. If every
        # waiting task is cancelled in this way, no task receives the acquired resource. We count
        # the waiting tasks, so that we can release the resource in that case.
        self._waiter_count += 1
        try:
            return (yield from super().__await__())
        except asyncio.CancelledError:
            self._waiter_count -= 1
            self._release_if_unwanted()
            raise

    def _release_if_unwanted(self) -> None:
        if self._waiter_count == 0 and self.give_back is not None:
            self.give_back()


class Answer(_Pending[T], Coroutine[Any, Any, T]):
    """The pending result of an operation. It can be awaited any number of times.

    An answer is both a future and a coroutine, so it works with functions that require either one,
    such as ``asyncio.create_task``, ``TaskGroup.create_task``, ``asyncio.wait`` and
    ``asyncio.run_coroutine_threadsafe``.
    """

    _generator: Generator[Any, None, T] | None = None

    def send(self, value: None) -> Any:
        """Starts or resumes the coroutine, as part of the coroutine protocol."""
        if self._generator is None:
            self._generator = self.__await__()
        return self._generator.send(value)

    def throw(self, *error: Any) -> Any:
        """Raises an exception in the coroutine, as part of the coroutine protocol."""
        if self._generator is None:
            # The task was cancelled before it started running, so it never awaited this future.
            # asyncio forwards a cancellation only to the future that a task is awaiting. We
            # therefore have to handle the cancellation ourselves.
            if self.is_won and not self.cancel():
                self._release_if_unwanted()
            self._generator = self.__await__()
        return self._generator.throw(*error)

    def close(self) -> None:
        """Closes the coroutine without cancelling the operation."""
        if self._generator is not None:
            self._generator.close()

    def __hash__(self) -> int:
        # Turn this object into a plain future when it is hashed. This is a workaround for
        # `asyncio.wait`, which rejects coroutines even if they are also futures. Before that check,
        # `asyncio.wait` hashes its arguments by putting them into a set. Functions that expect a
        # coroutine are not affected, because they never hash their argument.
        self.__class__ = _Pending  # type: ignore[assignment]
        return hash(self)
