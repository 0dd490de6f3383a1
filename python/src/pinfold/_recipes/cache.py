"""A local cache of a subtree."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from .._client.limit import milliseconds
from .._native import Op
from .._router import recipe_event
from .._vocabulary import RecipeEvent
from .followed import Pulled


class TreeCache(Pulled):
    """The base class for a cache, which requests each change from the Rust core."""

    _stop_op = "cache_stop"
    _given_by = "tree_cache(client, path)"
    _called = "cache"
    _next_call = ("cache_next", -1)
    _submit_request: Callable[[Op], tuple[int, Any]]
    """Submits an operation, and returns its ticket and an object that waits for its result."""

    def _begin(self) -> None:
        self._interrupted: deque[tuple[int, Any]] = deque()

    @contextmanager
    def _waiting(self, timeout: float | None) -> Iterator[tuple[Any, bool]]:
        """Provides a request for the next change, and whether it is a new one.

        If the block is interrupted, we cancel the request, but it may already have taken a change.
        The next call therefore finishes that request before it makes a new one.
        """
        op = Op.recipe("cache_next", self._recipe, milliseconds(timeout))
        try:
            (ticket, request), is_new = self._interrupted.popleft(), False
        except IndexError:
            (ticket, request), is_new = self._submit_request(op), True
        try:
            yield request, is_new
        except BaseException:
            self._interrupted.appendleft((ticket, request))
            self._client._native.cancel(ticket)
            raise

    def _change(self, value: tuple[Any, ...] | None) -> RecipeEvent | None:
        """Converts the result of a request, which is ``None`` after a timeout."""
        return None if value is None else recipe_event(value)

    def _arguments(self, value: Any) -> tuple[RecipeEvent]:
        return (recipe_event(value),)
