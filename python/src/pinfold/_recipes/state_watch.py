"""Watches that call a function with a znode's data or children, or a partitioner's owners."""

from __future__ import annotations

import os
import sys
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._session import Session
from .followed import Pulled, follow
from .given import check_function, own_client
from .listener import Listener, OnError

_started: weakref.WeakSet[StateWatch] = weakref.WeakSet()


class StateWatch(Pulled):
    """A running ``watch_data``, ``watch_children`` or ``watch_owners``."""

    _stop_op = "cache_unwatch"
    _given_by = "watch_data(client, path, callback) or watch_children(client, path, callback)"
    _next_call = ("cache_next_state",)

    def __init__(self, client: Session, recipe: int) -> None:
        self._client, self._recipe = client, recipe
        self._over = client._new_stream()
        # Ends when the first call has finished, or when there will be none.
        self._first_call = client._new_stream()
        self.end = self._end

    def _end(self, error: Exception | None = None) -> None:
        self._over.end(error)
        self._first_call.end(error)

    def _on_started(self) -> None:
        _started.add(self)
        super()._on_started()

    def _after_call(self, listener: Listener) -> None:
        if not self._first_call.has_ended:
            self._first_call.end()
        super()._after_call(listener)

    def _abandon(self) -> None:
        """Stops a watch that its caller will never receive."""
        if self._listener is not None:
            self._listener.close()
        self._client._native.abandon(self._recipe)

    @staticmethod
    def _start_and_wait(client: Any, start: Callable[[], Any]) -> Any:
        """Calls ``start``, and returns its watch once the first call has finished."""
        client._guard()
        watch = start()
        try:
            watch._first_call.next()
        except BaseException:
            watch._abandon()
            raise
        return watch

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
    wait: bool,
    convert: Callable[[Any], tuple[Any, ...]] | None = None,
) -> Any:
    """Starts a watch, and returns it once the first state has been read, or delivered."""
    check_function(own_client(kind, client), "callback", callback)

    def start() -> Any:
        call = (client, kind, operation, path)
        return follow(*call, timeout=timeout, callback=callback, on_error=on_error, convert=convert)

    return kind._start_and_wait(client, start) if wait else start()


def _warn_of_inherited_watches() -> None:
    """Warns a forked child, which gets no error if it only reads what a callback has stored.

    A log handler could wait for a lock that another library's fork hook has yet to release, and a
    stream would flush the parent's buffer. The warning therefore goes straight to the descriptor.
    """
    for watch in _started:
        listener = watch._listener
        if listener is not None and listener.is_open:
            warning = (
                f"pinfold: {listener.subject} does not run in this forked process, so its last "
                "state will become stale; create the client and its watches after the fork\n"
            )
            # If the process was started without standard error, another file has its descriptor.
            if sys.__stderr__ is not None:
                with suppress(OSError):
                    os.write(2, warning.encode())
            break
    _started.clear()


# Only the first child warns, because uvloop also runs these hooks for each subprocess.
os.register_at_fork(after_in_parent=_started.clear, after_in_child=_warn_of_inherited_watches)
