"""The acquisition of locks, read-write locks and semaphores."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._client.limit import milliseconds
from .given import ScopeFactory, own_client
from .held import Acquisition, Scope


class LockQueue(ScopeFactory):
    """The base class for locks and semaphores, whose clients wait in a queue."""

    _hold: Callable[..., Any]
    _scope: type[Scope]
    _scope_call = "hold()"

    def __init__(self, client: Any, path: str, remove_when_empty: bool) -> None:
        self._client, self.path = own_client(type(self), client), path
        self.remove_when_empty = remove_when_empty

    def _acquisition(self, timeout: float | None, *call: object) -> Acquisition:
        timeout_message = f"timed out after {timeout} s waiting to acquire {self.path}"
        wait_ms = milliseconds(timeout)
        # With a timeout of 0, the call must not wait for the client to connect.
        limit = None if wait_ms else 0
        call = (*call, wait_ms, self.remove_when_empty)
        return Acquisition(self._client, self._hold, timeout_message, *call, timeout=limit)

    def _try_acquire(self, timeout: float | None, *call: object) -> Any:
        call = (*call, 0, self.remove_when_empty)
        return Acquisition(self._client, self._hold, None, *call, timeout=timeout).run()

    def _holding(self, timeout: float | None, call: Callable[[], tuple[object, ...]]) -> Any:
        return self._scope._of(lambda: self._acquisition(timeout, *call()))
