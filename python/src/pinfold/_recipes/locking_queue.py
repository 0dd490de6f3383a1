"""A queue whose items stay until they are done."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from .. import _conversion as to
from .._client.limit import milliseconds
from .._native import MultiOp, Op
from .given import own_client
from .held import Acquisition, Hold, Scope


class LockingQueue:
    """A queue whose items stay until they are done: one consumer at a time has an item, and one
    that dies leaves it to the next."""

    _consumption: Callable[..., Any]
    _scope: type[Scope]

    def __init__(self, client: Any, path: str) -> None:
        self._client, self.path = own_client(type(self), client), path

    def put(self, data: bytes, priority: int | None = None) -> Any:
        """Puts an item behind those of its priority: 0 comes first, 999 last, 100 is usual."""
        return self._client._submit(Op.recipe("locking_queue_put", self.path, data, priority))

    def put_many(self, items: Iterable[bytes], priority: int | None = None) -> Any:
        """Puts many items of one priority. See :meth:`Queue.put_many`."""
        op = Op.recipe("locking_queue_put_many", self.path, list(items), priority)
        return self._client._submit(op)

    def consume(self, timeout: float | None = None) -> Any:
        """The first item that nobody works on, a :class:`Consumption`, waiting until there is one,
        for ``timeout`` seconds at most: then it raises :class:`CallTimeoutError`."""
        return self._taking(timeout).run()

    def _taking(self, timeout: float | None) -> Acquisition:
        missing = f"{self.path} had no item within {timeout} s"
        wait_ms = milliseconds(timeout)
        call = ("locking_queue_consume", self.path, wait_ms)
        limit = None if wait_ms else 0
        return Acquisition(self._client, self._consumption, missing, *call, timeout=limit)

    def try_consume(self) -> Any:
        """The first item that nobody works on, or ``None``."""
        call = ("locking_queue_consume", self.path, 0)
        return Acquisition(self._client, self._consumption, None, *call).run()

    def item(self, timeout: float | None = None) -> Any:
        """The scope of the work on an item, for ``with`` or ``async with``: it is completed at the
        end of the block, and given back when the block raises."""
        return self._scope._of(lambda: self._taking(timeout))

    def peek(self) -> Any:
        """The first item that nobody works on, left where it is, or ``None``."""
        return self._client._submit(Op.recipe("locking_queue_peek", self.path), to.queue_item)

    def length(self) -> Any:
        """How many items there are, with those that somebody works on."""
        return self._client._submit(Op.recipe("locking_queue_length", self.path))


class Consumption(Hold):
    """An item of a locking queue that this client works on, until it is completed, released or
    lost."""

    _called = "item"
    _given_by = "LockingQueue(client, path).consume()"

    def __init__(
        self,
        client: Any,
        recipe: int,
        token: int,
        path: str,
        data: bytes,
        priority: int,
        check_path: str | None = None,
    ) -> None:
        super().__init__(client, recipe, token, path)
        self.data = data
        """What was put."""
        self.priority = priority
        """0 comes first."""
        self._check_path = check_path or path

    def check(self) -> MultiOp:
        """Returns an operation that makes a multi fail if this item has been lost.

        The operation does not check :attr:`path`, which the next consumer of the item reuses.
        """
        return MultiOp.check(self._check_path)

    def complete(self, ops: Sequence[MultiOp] = ()) -> Any:
        """The item is done: deletes it and applies ``ops``, all in one multi. Raises
        :class:`ClaimLostError` if it is another's by now; where the ops are refused it is given
        back."""
        return self._end_with(Op.recipe("locking_queue_complete", self._recipe, list(ops)))

    def _leave(self, error: BaseException | None) -> Any:
        return self.complete() if error is None else self.release()
