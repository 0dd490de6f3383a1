"""Watches that call a function with the current data or children of a znode."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .followed import Pulled, follow
from .given import check_function, own_client
from .listener import OnError


class StateWatch(Pulled):
    """A running ``watch_data`` or ``watch_children``."""

    _stop_op = "cache_unwatch"
    _given_by = "watch_data(client, path, callback) or watch_children(client, path, callback)"
    _next_call = ("cache_next_state",)

    def __init__(self, client: Any, recipe: int) -> None:
        self._client, self._recipe = client, recipe
        self._over = client._new_stream()
        self.end = self._over.end

    def _arguments(self, value: Any) -> tuple[Any, ...]:
        # The state is a list of names, a pair of data and stat, or `None` for an absent znode.
        return (value,) if isinstance(value, list) else value or (None, None)


def start_watch(
    client: Any,
    kind: type[StateWatch],
    operation: str,
    path: str,
    callback: Callable[..., object],
    on_error: OnError,
    timeout: float | None,
) -> Any:
    """Starts a watch, and returns it once the first state has been read."""
    check_function(own_client(kind, client), "callback", callback)
    call = (operation, path)
    return follow(client, kind, *call, timeout=timeout, callback=callback, on_error=on_error)
