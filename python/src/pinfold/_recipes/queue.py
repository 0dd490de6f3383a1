"""FIFO and priority queues that deliver each item to one consumer."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from .. import _conversion as to
from .._client.limit import milliseconds
from .._native import Op
from .._vocabulary import CallTimeoutError, QueueItem
from .given import own_client


class BaseQueue:
    """The base class for queues that deliver each item to one consumer.

    An item is lost if its consumer crashes after taking it. Use :class:`LockingQueue` to keep items
    until they have been processed.
    """

    def __init__(self, client: Any, path: str) -> None:
        self._client, self.path = own_client(type(self), client), path

    def take(self, timeout: float | None = None) -> Any:
        """Removes and returns the first :class:`QueueItem`, waiting if the queue is empty.

        Waiting consumers are served in request order. Raises :class:`CallTimeoutError` after
        ``timeout`` seconds. If an item arrives just as the wait times out or is cancelled, the item
        is put back.
        """
        timeout_message = f"timed out after {timeout} s waiting for an item in {self.path}"
        return self._take(milliseconds(timeout), timeout_message)

    def try_take(self) -> Any:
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

    def put_back(self, item: QueueItem) -> Any:
        """Returns a previously taken item to its original position in the queue."""
        if not isinstance(item, QueueItem):
            kind = type(item).__name__
            raise TypeError(f"item must be a QueueItem returned by take(), not {kind}")
        return self._client._submit(Op.recipe("queue_put_back", self.path, item.path, item.data))

    def peek(self) -> Any:
        """Returns the first item without removing it, or ``None`` if the queue is empty."""
        return self._client._submit(Op.recipe("queue_peek", self.path), to.queue_item)

    def length(self) -> Any:
        """Returns the number of items in the queue."""
        return self._client._submit(Op.recipe("queue_length", self.path))


class Queue(BaseQueue):
    """A FIFO queue, shared by path, that delivers each item to one consumer."""

    def put(self, data: bytes) -> Any:
        """Appends an item of up to 1,000,000 bytes. A lost response never causes a duplicate."""
        return self._client._submit(Op.recipe("queue_put", self.path, data))

    def put_many(self, items: Iterable[bytes]) -> Any:
        """Appends several items in order, without waiting for a response to each one."""
        return self._client._submit(Op.recipe("queue_put_many", self.path, list(items)))


class PriorityQueue(BaseQueue):
    """A queue that delivers items in priority order, from 0 (first) to 999 (last).

    Items of equal priority are delivered in FIFO order. A consumer may not see an item for up to
    100 ms after it is added, and may take a less urgent item during that time.
    """

    def put(self, data: bytes, priority: int) -> Any:
        """Adds an item after the existing items of the same priority. See :meth:`Queue.put`."""
        return self._client._submit(Op.recipe("queue_put", self.path, data, priority))

    def put_many(self, items: Iterable[bytes], priority: int) -> Any:
        """Adds several items of the same priority. See :meth:`Queue.put_many`."""
        return self._client._submit(Op.recipe("queue_put_many", self.path, list(items), priority))
