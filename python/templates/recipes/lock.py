class Hold(_Hold):
    """A lock or a semaphore's permit that this client holds.

    # sync:
    A ``with`` block releases the hold at its end, and then raises :class:`ClaimLostError` if the
    hold was lost during the block.
    # asyncio:
    An ``async with`` block releases the hold at its end. If the hold is lost, the block is
    cancelled and raises :class:`ClaimLostError`.
    # both:

    # sync:
    Entering a hold that has ended raises :class:`ClaimLostError`. If the block raises while its
    client closes, you receive that exception, and not the :class:`ClosedError` of the release.
    # asyncio:
    Entering a hold that has ended raises :class:`ClaimLostError`. If the block raises or is
    cancelled while its client closes, you receive that exception, and not the :class:`ClosedError`
    of the release. A release ends ``wait_lost`` but does not cancel the block. To stop a block from
    outside, cancel its task.

    If a task loses several holds, it is cancelled once, so the later losses do not interrupt its
    ``finally`` clauses. The outermost lost block raises :class:`ClaimLostError`. If the task
    swallows that shared cancellation, it is cancelled again.

    If a block outlives its loss by 5 seconds, Python 3.10 and 3.11 cancel it again. They do so at
    once if ``asyncio.wait_for`` has dropped the cancellation.
    # both:
    """


class _LockQueue(_recipes.LockQueue):
    _hold = Hold
    _scope = Scope


class Lock(_LockQueue):
    """An exclusive lock shared by all clients that use the same path.

    Clients acquire the lock in request order. The lock is not reentrant.
    """

    @checks_option_names
    @operation("lock_acquire")
    def __init__(self, client, path, *, layout, remove_when_empty) -> None:
        """Creates a handle for the lock at ``path``, without acquiring it."""
        super().__init__(client, path, remove_when_empty)
        self.layout = layout

    @operation("lock_acquire")
    def acquire(self, data, timeout) -> Reply[Hold]:
        """{doc}

        Prefer ``with lock.hold():``, which releases the lock if a signal handler raises while it
        acquires or releases. The result of this method is lost if the exception arrives before your
        code has stored it.
        """
        return self._acquisition(timeout, CALL).run()

    @operation("lock_acquire")
    def try_acquire(self, data, timeout) -> Reply[Hold | None]:
        """Acquires the lock, or returns ``None`` if it is held or other clients are waiting.

        :param timeout: The maximum time to wait for a server to respond, in seconds.
        """
        return self._try_acquire(timeout, CALL)

    @operation("lock_acquire")
    def hold(self, data, timeout) -> Scope[Hold]:
        """Returns a context manager that acquires the lock on entry and releases it on exit."""
        return self._holding(timeout, lambda: (CALL))

    @operation("lock_participants")
    def participants(self): ...


class ReadWriteLock(_LockQueue):
    """A lock that can be held by many readers or by one writer, granted in request order."""

    _scope_call = "read() or .write()"

    @checks_option_names
    @operation("read_write_lock_acquire")
    def __init__(self, client, path, *, layout, remove_when_empty) -> None:
        """Creates a handle for the lock at ``path``, without acquiring it."""
        super().__init__(client, path, remove_when_empty)
        self.layout = layout

    def _call(self, mode: LockMode, data: bytes) -> tuple[object, ...]:
        return ("read_write_lock_acquire", self.path, mode, data, self.layout)

    @operation("read_write_lock_acquire")
    def acquire_read(self, data, timeout) -> Reply[Hold]:
        """Acquires the lock for reading, after all writers ahead in the queue."""
        return self._acquisition(timeout, *self._call(LockMode.READ, data)).run()

    @operation("read_write_lock_acquire")
    def acquire_write(self, data, timeout) -> Reply[Hold]:
        """Acquires the lock for writing, after all readers and writers ahead in the queue."""
        return self._acquisition(timeout, *self._call(LockMode.WRITE, data)).run()

    @operation("read_write_lock_acquire")
    def try_acquire_read(self, data, timeout) -> Reply[Hold | None]:
        """Acquires the lock for reading, or returns ``None`` if a writer holds it or waits.

        :param timeout: The maximum time to wait for a server to respond, in seconds.
        """
        return self._try_acquire(timeout, *self._call(LockMode.READ, data))

    @operation("read_write_lock_acquire")
    def try_acquire_write(self, data, timeout) -> Reply[Hold | None]:
        """Acquires the lock for writing, or returns ``None`` if any client holds it or waits.

        :param timeout: The maximum time to wait for a server to respond, in seconds.
        """
        return self._try_acquire(timeout, *self._call(LockMode.WRITE, data))

    @operation("read_write_lock_acquire")
    def read(self, data, timeout) -> Scope[Hold]:
        """Returns a context manager that holds the lock for reading."""
        return self._holding(timeout, lambda: self._call(LockMode.READ, data))

    @operation("read_write_lock_acquire")
    def write(self, data, timeout) -> Scope[Hold]:
        """Returns a context manager that holds the lock for writing."""
        return self._holding(timeout, lambda: self._call(LockMode.WRITE, data))

    @operation("read_write_lock_participants")
    def participants(self): ...


class Semaphore(_LockQueue):
    """A semaphore that up to ``permits`` clients can hold at a time, granted in request order."""

    @checks_option_names
    @operation("semaphore_acquire")
    def __init__(self, client, path, permits, *, remove_when_empty) -> None:
        """Creates a handle for the semaphore at ``path``, without acquiring a permit."""
        super().__init__(client, path, remove_when_empty)
        self.permits = permits

    @operation("semaphore_acquire")
    def acquire(self, data, timeout) -> Reply[Hold]:
        return self._acquisition(timeout, CALL).run()

    @operation("semaphore_acquire")
    def try_acquire(self, data, timeout) -> Reply[Hold | None]:
        """Acquires a permit, or returns ``None`` if none is free.

        :param timeout: The maximum time to wait for a server to respond, in seconds.
        """
        return self._try_acquire(timeout, CALL)

    @operation("semaphore_acquire")
    def hold(self, data, timeout) -> Scope[Hold]:
        """Returns a context manager that acquires a permit on entry and releases it on exit."""
        return self._holding(timeout, lambda: (CALL))

    @operation("semaphore_participants")
    def participants(self): ...
