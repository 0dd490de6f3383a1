"""Locks, read-write locks and semaphores."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .. import _conversion as to
from .._client.limit import milliseconds
from .._native import Op
from .._option_names import checks_option_names
from .._vocabulary import LockLayout, LockMode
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

    def _participants(self, *call: object) -> Any:
        return self._client._submit(Op.recipe(*call), to.participants)  # type: ignore[arg-type]


class Lock(LockQueue):
    """An exclusive lock shared by all clients that use the same path.

    Clients acquire the lock in request order. The lock is not reentrant.
    """

    @checks_option_names
    def __init__(
        self,
        client: Any,
        path: str,
        *,
        layout: LockLayout = LockLayout.PINFOLD,
        remove_when_empty: bool = False,
    ) -> None:
        """With ``remove_when_empty``, the last client to leave deletes the znode at ``path``."""
        super().__init__(client, path, remove_when_empty)
        self.layout = layout

    def acquire(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires the lock, waiting if necessary, and returns the :class:`Hold`.

        Other clients can read ``data`` to identify the holder. Raises :class:`CallTimeoutError` if
        the lock is not acquired within ``timeout`` seconds.

        Cancelling the wait removes the client from the queue. Prefer ``with lock.hold():``, which
        releases the lock if a signal handler raises while it acquires or releases. The result of
        this method is lost if the exception arrives before your code has stored it.
        """
        return self._acquisition(timeout, "lock_acquire", self.path, data, self.layout).run()

    def try_acquire(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires the lock without waiting, and returns the :class:`Hold`.

        Returns ``None`` if the lock is held or other clients are waiting for it. Raises
        :class:`CallTimeoutError` if no server responds within ``timeout`` seconds.
        """
        return self._try_acquire(timeout, "lock_acquire", self.path, data, self.layout)

    def hold(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Returns a context manager that acquires the lock on entry and releases it on exit."""
        return self._holding(timeout, lambda: ("lock_acquire", self.path, data, self.layout))

    def participants(self) -> Any:
        """Returns a :class:`Participant` for the holder and each waiting client, in order."""
        return self._participants("lock_participants", self.path, self.layout)


class ReadWriteLock(LockQueue):
    """A lock that can be held by many readers or by one writer, granted in request order."""

    _scope_call = "read() or .write()"

    @checks_option_names
    def __init__(
        self,
        client: Any,
        path: str,
        *,
        layout: LockLayout = LockLayout.PINFOLD,
        remove_when_empty: bool = False,
    ) -> None:
        """With ``remove_when_empty``, the last client to leave deletes the znode at ``path``."""
        super().__init__(client, path, remove_when_empty)
        self.layout = layout

    def _call(self, mode: LockMode, data: bytes) -> tuple[object, ...]:
        return ("read_write_lock_acquire", self.path, mode, data, self.layout)

    def acquire_read(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires the lock for reading, after all writers ahead in the queue.

        See :meth:`Lock.acquire` for the arguments and the result.
        """
        return self._acquisition(timeout, *self._call(LockMode.READ, data)).run()

    def acquire_write(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires the lock for writing, after all readers and writers ahead in the queue.

        See :meth:`Lock.acquire` for the arguments and the result.
        """
        return self._acquisition(timeout, *self._call(LockMode.WRITE, data)).run()

    def try_acquire_read(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires the lock for reading without waiting, and returns the :class:`Hold`.

        Returns ``None`` if a writer holds the lock or is waiting for it.
        """
        return self._try_acquire(timeout, *self._call(LockMode.READ, data))

    def try_acquire_write(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires the lock for writing without waiting, and returns the :class:`Hold`.

        Returns ``None`` if the lock is held or other clients are waiting for it.
        """
        return self._try_acquire(timeout, *self._call(LockMode.WRITE, data))

    def read(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Returns a context manager that holds the lock for reading."""
        return self._holding(timeout, lambda: self._call(LockMode.READ, data))

    def write(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Returns a context manager that holds the lock for writing."""
        return self._holding(timeout, lambda: self._call(LockMode.WRITE, data))

    def participants(self) -> Any:
        """Returns a :class:`Participant` for each holder and waiting client, in queue order."""
        return self._participants("read_write_lock_participants", self.path, self.layout)


class Semaphore(LockQueue):
    """A semaphore that grants up to ``permits`` leases at a time, in request order.

    All clients must use the same value for ``permits``.
    """

    @checks_option_names
    def __init__(
        self, client: Any, path: str, permits: int, *, remove_when_empty: bool = False
    ) -> None:
        """With ``remove_when_empty``, the last client to leave deletes the znode at ``path``."""
        super().__init__(client, path, remove_when_empty)
        self.permits = permits

    def acquire(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires a lease, waiting if necessary. See :meth:`Lock.acquire`."""
        return self._acquisition(timeout, "semaphore_acquire", self.path, self.permits, data).run()

    def try_acquire(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Acquires a lease and returns its :class:`Hold`, or returns ``None`` if none is free."""
        return self._try_acquire(timeout, "semaphore_acquire", self.path, self.permits, data)

    def hold(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Returns a context manager that acquires a lease on entry and releases it on exit."""
        return self._holding(timeout, lambda: ("semaphore_acquire", self.path, self.permits, data))

    def participants(self) -> Any:
        """Returns a :class:`Participant` for each lease holder and waiting client, in order."""
        return self._participants("semaphore_participants", self.path, self.permits)
