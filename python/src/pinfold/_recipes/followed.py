"""Iteration over the events of a recipe."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from .._client.backlog import Backlog
from .._native import Op
from .._vocabulary import ClosedError, InvalidHandleError, RecipeEvent, RecipeEventKind
from ..errors import Error
from .given import RecipeHandle, own_client
from .listener import Listener, OnError
from .startup import Startup

STOPPED = (ClosedError, InvalidHandleError)
"""The errors of an operation whose recipe or client has been closed."""


class Followed(RecipeHandle):
    """The base class for synchronous and asynchronous iterators over a recipe's events.

    If the recipe fails, the iterator raises the error. If the recipe has a callback, the iterator
    yields nothing, and only reports the end.
    """

    put: Callable[[Any], None]
    end: Callable[..., None]
    close: Callable[..., Any]
    _stop_op: str
    _client: Any
    _recipe: int
    _backlog: Backlog | None
    _listener: Listener | None = None
    _called = "watch"

    def _close_recipe(self, timeout: float | None) -> Any:
        if self._listener is not None:
            self._listener.close()
        op = Op.recipe(self._stop_op, self._recipe)
        return self._client._submit(op, timeout=timeout)

    def _exit_block(self) -> None:
        """Stops the recipe at the end of its ``with`` block, and waits for a running callback."""
        with suppress(*STOPPED):
            self.close()
        if self._listener is not None:
            self._listener.join()

    async def _exit_async_block(self) -> None:
        """Works like :meth:`_exit_block`, for ``async with``."""
        try:
            with suppress(*STOPPED):
                await self.close()
        finally:
            if self._listener is not None:
                await self._listener.join_async()

    def _begin(self) -> None:
        """Bounds the unread events. This runs before the iterator receives its first event."""
        self._backlog = Backlog(self._client._unread_event_limit, self._on_end)

    def _on_started(self) -> None:
        """A hook that runs once the recipe's handle is valid."""

    def _on_event(self, event: RecipeEvent) -> None:
        if event.kind is RecipeEventKind.ENDED:
            self.end()
        elif self._listener is None:
            self.put(self._item(event))
        elif self._backlog is not None and self._backlog.admit(event):
            self._listener.call((self._item(event),), partial(self._backlog.mark_read, event))

    def _on_end(self, error: Exception | None = None) -> None:
        self.end(error)
        if error is not None and self._listener is not None:
            self._listener.fail(error)

    def _item(self, event: RecipeEvent) -> Any:
        """Converts an event to the value that the iterator yields."""
        return event


class Pulled(Followed):
    """A recipe whose next item is only requested once the callback has finished.

    The Rust core merges the changes in the meantime, so a slow callback causes no backlog.
    """

    _next_call: tuple[str] | tuple[str, int]
    """The operation that waits for an item, and its arguments after the handle."""
    _arguments: Callable[[Any], tuple[Any, ...]]
    """Converts that operation's result to the callback's arguments."""

    def _on_started(self) -> None:
        if self._listener is not None:
            self._request(self._listener)

    def _request(self, listener: Listener) -> None:
        router, (name, *arguments) = self._client._router, self._next_call
        receive = partial(router._run, self._receive, listener)
        try:
            router.submit(Op.recipe(name, self._recipe, *arguments), receive)
        except Error as error:
            receive(False, error)

    def _after_call(self, listener: Listener) -> None:
        self._request(listener)

    def _receive(self, listener: Listener, succeeded: bool, value: Any) -> None:
        if succeeded:
            listener.call(self._arguments(value), partial(self._after_call, listener))
        elif not isinstance(value, STOPPED):
            self._on_end(value)


def follow(
    client: Any,
    kind: Any,
    operation: str,
    path: str,
    *arguments: object,
    timeout: float | None = None,
    callback: Callable[..., object] | None = None,
    on_error: OnError = None,
    convert: Callable[[Any], tuple[Any, ...]] | None = None,
) -> Any:
    """Submits an operation that starts a recipe, and returns an iterator over its events.

    ``convert`` replaces the :attr:`Pulled._arguments` of ``kind``.
    """
    own_client(kind, client)
    startup = _StreamStartup(client, kind, Op.recipe(operation, path, *arguments), timeout)
    if convert is not None:
        startup.stream._arguments = convert
    if callback is not None:
        subject = f"the {kind._called} of {path}"
        startup.stream._listener = Listener(client, subject, callback, on_error)
    elif on_error is not None:
        raise TypeError("on_error requires a callback; an iterator raises its error")
    return startup.run()


class _StreamStartup(Startup):
    """An attempt to start a recipe whose events go to an iterator of the class ``kind``."""

    def __init__(self, client: Any, kind: Any, op: Op, timeout: float | None) -> None:
        super().__init__(client, op, kind._stop_op, timeout)
        self.stream = kind(client, self._ticket)

    def _follow(self) -> None:
        self.stream._begin()
        self._client._router.follow(self._ticket, self.stream._on_event, self.stream._on_end)

    def _convert(self, _: Any) -> Any:
        self.stream._on_started()
        return self.stream
