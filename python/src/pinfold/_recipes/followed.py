"""Iteration over the events of a recipe."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._client.backlog import Backlog
from .._native import Op
from .._vocabulary import RecipeEvent, RecipeEventKind
from .given import RecipeHandle, own_client
from .startup import Startup


class Followed(RecipeHandle):
    """The base class for synchronous and asynchronous iterators over a recipe's events."""

    put: Callable[[Any], None]
    end: Callable[..., None]
    _stop_op: str
    _client: Any
    _recipe: int
    _backlog: Backlog | None

    def close(self, timeout: float | None = None) -> Any:
        """Stops the recipe. The iterator ends after yielding the events already received."""
        op = Op.recipe(self._stop_op, self._recipe)
        return self._client._submit(op, timeout=timeout)

    def _begin(self) -> None:
        """Bounds the unread events. This runs before the iterator receives its first event."""
        self._backlog = Backlog(self._client._unread_event_limit, self.end)

    def _on_started(self) -> None:
        """A hook that runs once the recipe's handle is valid."""

    def _on_event(self, event: RecipeEvent) -> None:
        if event.kind is RecipeEventKind.ENDED:
            self.end()
        else:
            self.put(self._item(event))

    def _item(self, event: RecipeEvent) -> Any:
        """Converts an event to the value that the iterator yields."""
        return event


def follow(
    client: Any, kind: Callable[..., Any], *call: object, timeout: float | None = None
) -> Any:
    """Submits an operation that starts a recipe, and returns an iterator over its events."""
    own_client(kind, client)  # type: ignore[arg-type]
    op = Op.recipe(*call)  # type: ignore[arg-type]
    return _StreamStartup(client, kind, op, timeout).run()


class _StreamStartup(Startup):
    """An attempt to start a recipe whose events go to an iterator of the class ``kind``."""

    def __init__(self, client: Any, kind: Any, op: Op, timeout: float | None) -> None:
        super().__init__(client, op, kind._stop_op, timeout)
        self._stream = kind(client, self._ticket)

    def _follow(self) -> None:
        self._stream._begin()
        self._client._router.follow(self._ticket, self._stream._on_event, self._stream.end)

    def _convert(self, _: Any) -> Any:
        self._stream._on_started()
        return self._stream
