class Barrier:
    """A barrier that blocks waiting clients for as long as it is set.

    If a client sets the barrier and its session then ends, the barrier stays set.
    """

    def __init__(self, client: Client, path: str) -> None:
        self._client, self.path = any_client(type(self), client), path

    @operation("barrier_set")
    def set(self): ...

    @operation("barrier_remove")
    def remove(self): ...

    @operation("barrier_is_set")
    def is_set(self): ...

    @operation("barrier_wait")
    def wait(self, timeout):
        return wait(self._client, Op.recipe(CALL), timeout=timeout)


class Round(_Held):
    """A round of a double barrier that this client has entered.

    As a context manager, it leaves the round at the end of the block.
    """

    _called = "round"
    _given_by = "DoubleBarrier(client, path, members).enter()"
    _release_op = "double_barrier_leave"

    @operation("double_barrier_leave")
    def leave(self, timeout):
        """{doc}

        This client has left the round even if the call times out.
        """
        return self.release(timeout)

    def release(self, timeout: float | None = None) -> Reply[None]:
        """Leaves the round. This is equivalent to :meth:`leave`."""
        self._client._guard()
        return super().release(timeout)


class DoubleBarrier:
    """A barrier that synchronizes the start and end of a computation across ``members`` clients.

    No client enters until all have arrived, and no client finishes leaving until all have left. All
    clients must use the same value for ``members``.
    """

    def __init__(self, client: Client, path: str, members: int) -> None:
        self._client, self.path, self.members = own_client(type(self), client), path, members

    @operation("double_barrier_enter")
    def enter(self, timeout) -> Reply[Round]:
        return self._entry(timeout).run()

    @operation("double_barrier_enter")
    def round(self, timeout) -> Scope[Round]:
        """Returns a context manager that enters the barrier, and leaves it when the block exits."""
        return Scope._of(lambda: self._entry(timeout))

    def _entry(self, timeout: float | None) -> Acquisition:
        call = ("double_barrier_enter", self.path, self.members)
        return Acquisition(self._client, Round, "", *call, timeout=timeout)
