"""A local cache of a subtree."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from .. import _conversion as to
from .. import _vocabulary as vocabulary
from .._client.limit import milliseconds
from .._native import Op
from .._router import recipe_event
from .._vocabulary import RecipeEvent
from .followed import Pulled, follow
from .listener import OnError


class TreeCache(Pulled):
    """A local copy of a znode and its descendants, and an iterator over their changes.

    The iterator first yields an event for each existing znode, followed by ``initialized``. It then
    yields an event for each change. Unread changes to the same znode are merged into one event.
    After a lost connection or a ``session_renewed`` event, the cache compares its copy with the
    server's znodes, and the iterator yields the differences.
    """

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

    def get(self, path: str) -> Any:
        """Returns the cached :class:`Data` of a znode, or ``None`` if the znode is not cached.

        This method does not contact a server.
        """
        return self._client._submit(Op.recipe("cache_get", self._recipe, path), to.cached)

    def children(self, path: str) -> Any:
        """Returns the sorted names of a znode's cached children, without contacting a server."""
        return self._client._submit(Op.recipe("cache_children", self._recipe, path))


def start_cache(
    client: Any,
    kind: Callable[..., Any],
    path: str,
    max_depth: int | None,
    timeout: float | None,
    callback: Callable[[RecipeEvent], object] | None,
    on_error: OnError,
) -> Any:
    """Starts caching a znode and its descendants. The znode does not need to exist."""
    depth = vocabulary.MAX_DEPTH if max_depth is None else max_depth
    # The `True` argument tells the Rust core to buffer changes until we call `cache_next`. Without
    # it, the core would push every change to Python. The events would then pile up if the
    # application never iterates over the cache.
    call = ("cache_start", path, depth, True)
    return follow(client, kind, *call, timeout=timeout, callback=callback, on_error=on_error)
