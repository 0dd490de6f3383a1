"""Barriers and double barriers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._native import Op
from .given import own_client
from .held import Acquisition, Held, Scope, wait


class Barrier:
    """A barrier that blocks waiting clients for as long as it is set.

    If a client sets the barrier and its session then ends, the barrier stays set.
    """

    def __init__(self, client: Any, path: str) -> None:
        self._client, self.path = own_client(type(self), client), path

    def set(self) -> Any:
        """Sets the barrier. Does nothing if the barrier is already set."""
        return self._client._submit(Op.recipe("barrier_set", self.path))

    def remove(self) -> Any:
        """Removes the barrier, unblocking all waiting clients. Does nothing if it is not set."""
        return self._client._submit(Op.recipe("barrier_remove", self.path))

    def is_set(self) -> Any:
        """Returns ``True`` if the barrier is set."""
        return self._client._submit(Op.recipe("barrier_is_set", self.path))

    def wait(self, timeout: float | None = None) -> Any:
        """Waits until the barrier is not set.

        Raises :class:`CallTimeoutError` if the barrier is still set after ``timeout`` seconds.
        """
        return wait(self._client, Op.recipe("barrier_wait", self.path), timeout=timeout)


class DoubleBarrier:
    """A barrier that synchronizes the start and end of a computation across ``members`` clients.

    No client enters until all have arrived, and no client finishes leaving until all have left. All
    clients must use the same value for ``members``.
    """

    _round: Callable[..., Any]
    _scope: type[Scope]

    def __init__(self, client: Any, path: str, members: int) -> None:
        self._client, self.path, self.members = own_client(type(self), client), path, members

    def enter(self, timeout: float | None = None) -> Any:
        """Waits until all members have arrived, and returns the :class:`Round`.

        Raises :class:`CallTimeoutError` after ``timeout`` seconds. If the wait times out or is
        cancelled, the barrier stops counting this client as an arrived member.
        """
        return self._entry(timeout).run()

    def _entry(self, timeout: float | None) -> Acquisition:
        call = ("double_barrier_enter", self.path, self.members)
        return Acquisition(self._client, self._round, "", *call, timeout=timeout)

    def round(self, timeout: float | None = None) -> Any:
        """Returns a context manager that enters the barrier, and leaves it when the block exits."""
        return self._scope._of(lambda: self._entry(timeout))


class Round(Held):
    """A round of a double barrier that this client has entered."""

    _called = "round"
    _given_by = "DoubleBarrier(client, path, members).enter()"
    _release_op = "double_barrier_leave"

    def leave(self, timeout: float | None = None) -> Any:
        """Leaves the round and waits until all other members have left.

        Raises :class:`CallTimeoutError` after ``timeout`` seconds. This client has left the round
        even if the call times out.
        """
        return self.release(timeout)

    def release(self, timeout: float | None = None) -> Any:
        """Leaves the round. This is equivalent to :meth:`leave`."""
        self._client._guard()
        return super().release(timeout)
