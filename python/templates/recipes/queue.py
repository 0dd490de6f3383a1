class _Queue:
    def __init__(self, client: Client, path: str) -> None:
        self._client, self.path = any_client(type(self), client), path

    @operation("queue_take")
    def take(self, timeout) -> Reply[QueueItem]:
        """{doc}

        If an item arrives just as the wait times out or is cancelled, the item is put back.
        """
        timeout_message = f"timed out after {timeout} s waiting for an item in {self.path}"
        return self._take(milliseconds(timeout), timeout_message)

    def try_take(self) -> Reply[QueueItem | None]:
        """Removes and returns the first item, or returns ``None`` if the queue is empty."""
        return self._take(0, None)

    def _take(self, wait_ms: int, timeout_message: str | None) -> Any:
        def taken(value: Any) -> QueueItem | None:
            if value is None and timeout_message is not None:
                raise CallTimeoutError(timeout_message)
            return to.queue_item(value)

        def abandon(value: Any) -> Any:
            return None if value is None else self.put_back(QueueItem._make(value))

        if wait_ms != 0:
            self._client._guard()
        op = Op.recipe("queue_take", self.path, wait_ms)
        # With a timeout of 0, the call must not wait for the client to connect.
        limit = 0 if wait_ms == 0 and timeout_message is not None else None
        return self._client._submit(op, taken, abandon=abandon, timeout=limit)

    @operation("queue_put_back", item=item.path, data=item.data)
    def put_back(self, item: QueueItem):
        """{doc}

        :param item: An item that :meth:`take` has returned.
        """
        if not isinstance(item, QueueItem):
            kind = type(item).__name__
            raise TypeError(f"item must be a QueueItem returned by take(), not {kind}")
        ...

    @operation("queue_peek")
    def peek(self): ...

    @operation("queue_length")
    def length(self): ...


class Queue(_Queue):
    """A FIFO queue, shared by path, that delivers each item to one consumer."""

    @operation("queue_put", priority=None)
    def put(self, data): ...

    @operation("queue_put_many", priority=None)
    def put_many(self, items): ...


class PriorityQueue(_Queue):
    """A queue that delivers items in priority order, from 0 (first) to 999 (last).

    Items of equal priority are delivered in FIFO order. A consumer may not see an item for up to
    100 ms after it is added, and may take a less urgent item during that time.
    """

    @operation("queue_put")
    def put(self, data, priority: int): ...

    @operation("queue_put_many")
    def put_many(self, items, priority: int): ...
