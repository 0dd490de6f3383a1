class Consumption(_Hold):
    """An item of a locking queue, which this client holds until it is completed, released or lost.

    As a context manager, it completes the item at the end of the block. If the block raises, the
    item returns to the queue.
    """

    _called = "item"
    _given_by = "LockingQueue(client, path).consume()"

    def __init__(
        self,
        client: Client,
        recipe: int,
        token: int,
        path: str,
        data: bytes,
        priority: int,
        check_path: str | None = None,
    ) -> None:
        super().__init__(client, recipe, token, path)
        self.data = data
        """The data of the item."""
        self.priority = priority
        """The priority of the item, from 0 (first) to 999 (last)."""
        self._check_path = check_path or path

    def check(self) -> MultiOp:
        """Returns an operation that makes a multi fail if this item has been lost.

        The operation does not check :attr:`path`, which the next consumer of the item reuses.
        """
        return MultiOp.check(self._check_path)

    @operation("locking_queue_complete", ops=list(ops))
    def complete(self, ops):
        return self._end_with(Op.recipe(CALL))

    def _leave(self, error: BaseException | None) -> Any:
        return self.complete() if error is None else self.release()


class LockingQueue:
    """A queue that keeps each item until a consumer completes it.

    One consumer at a time holds an item. If that consumer crashes, the next one receives the item.
    An item that is added without a priority has priority 100.
    """

    def __init__(self, client: Client, path: str) -> None:
        self._client, self.path = own_client(type(self), client), path

    @operation("locking_queue_put")
    def put(self, data, priority: int | None = None): ...

    @operation("locking_queue_put_many")
    def put_many(self, items, priority: int | None = None): ...

    @operation("locking_queue_consume")
    def consume(self, timeout) -> Reply[Consumption]:
        return self._taking(timeout).run()

    @operation("locking_queue_consume")
    def try_consume(self) -> Reply[Consumption | None]:
        """Locks and returns the first unlocked item, or returns ``None`` if there is none."""
        call = (CALL, 0)
        return Acquisition(self._client, Consumption, None, *call).run()

    @operation("locking_queue_consume")
    def item(self, timeout) -> Scope[Consumption]:
        """Returns a context manager that consumes an item on entry and completes it on exit.

        If the block raises, the item returns to the queue.
        """
        return Scope._of(lambda: self._taking(timeout))

    def _taking(self, timeout: float | None) -> Acquisition:
        missing = f"{self.path} had no item within {timeout} s"
        wait_ms = milliseconds(timeout)
        call = ("locking_queue_consume", self.path, wait_ms)
        limit = None if wait_ms else 0
        return Acquisition(self._client, Consumption, missing, *call, timeout=limit)

    @operation("locking_queue_peek")
    def peek(self): ...

    @operation("locking_queue_length")
    def length(self): ...
