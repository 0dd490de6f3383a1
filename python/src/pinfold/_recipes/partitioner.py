"""Items spread over the members of a group."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from .. import _conversion as to
from .._client.backlog import Backlog
from .._native import MultiOp, Op
from .._vocabulary import InvalidArgumentError, RecipeEvent, RecipeEventKind
from .followed import Followed, follow
from .partition_run import Ownership, PartitionRun


class _PartitionBacklog(Backlog):
    """A backlog that records the token of each item's last gain that the application has read."""

    def __init__(self, limit: int, on_overflow: Callable[[Exception], object]) -> None:
        super().__init__(limit, on_overflow)
        self._tokens: dict[str, int] = {}

    def mark_read(self, event: object) -> None:
        super().mark_read(event)
        if isinstance(event, RecipeEvent) and event.kind is RecipeEventKind.PARTITION_GAINED:
            self._tokens[event.item] = event.token

    def token_of(self, item: object) -> int | None:
        """Returns the recorded token, if any. The native module rejects an item of another type."""
        return self._tokens.get(item) if isinstance(item, str) else None


class Partitioner(Followed):
    """A member of a group that divides items among its members. Most programs call :meth:`run`.

    Without ``run``, iterate over its events. Start the work on an ``item`` at ``partition_gained``.
    At ``partition_revoked``, finish that work and :meth:`release` the item. At ``partition_lost``,
    stop at once. After an expiry, the member rejoins in a new session.

    :meth:`write` and :meth:`release` apply to the ownership of the item's last ``partition_gained``
    that the iterator has returned, or to the current ownership if there was none.
    """

    _stop_op = "partitioner_close"
    _given_by = "partitioner(client, path, id, items)"
    _gains: _PartitionBacklog
    _discard: Callable[[Exception], None]
    _is_stopped = False
    _run: PartitionRun | None = None

    def _begin(self) -> None:
        self._gains = _PartitionBacklog(self._client._unread_event_limit, self._on_end)
        self._backlog = self._gains

    def _on_event(self, event: RecipeEvent) -> None:
        if self._run is None:
            super()._on_event(event)

    def stop(self) -> None:
        """Stops :meth:`run`, which notifies the work of all items, waits for it, and then leaves.

        This method does not wait. Any thread, a signal handler or the work itself can call it. A
        later call of :meth:`run` leaves the group without calling its work.
        """
        self._is_stopped = True
        if self._run is not None:
            self._run.stop()

    def close(self, timeout: float | None = None) -> Any:
        """Releases all items and leaves the group. Under :meth:`run`, it acts like :meth:`stop`."""
        if self._run is None:
            return super().close(timeout)
        self.stop()
        return self._client._submit(Op.recipe("partitioner_stop", self._recipe), timeout=timeout)

    def _create_run(self, kind: type[Ownership]) -> PartitionRun | None:
        """Replaces the events with a run. Returns ``None`` if an earlier run has been stopped."""
        run = PartitionRun(self._client, self._recipe, kind)
        # Unlike an assignment, this lets only one of two threads win.
        is_first = vars(self).setdefault("_run", run) is run
        if not is_first:
            if self._is_stopped:
                return None
            raise InvalidArgumentError("run() can be called only once for a partitioner")

        self._discard(InvalidArgumentError("cannot read a partitioner's events beside run()"))
        # Forget the gains that were read, so that `write` uses the current ownership.
        self._begin()
        if self._is_stopped:
            run.stop()
        return run

    def held(self) -> Any:
        """The items that this member has, each a :class:`Partition`; asks no server."""
        return self._client._submit(Op.recipe("partitioner_held", self._recipe), to.partitions)

    def release(self, item: str) -> Any:
        """Releases an item for another member. Does nothing if the ownership has ended."""
        if (token := self._gains.token_of(item)) is None:
            op = Op.recipe("partitioner_release", self._recipe, item)
        else:
            op = Op.recipe("partitioner_release_claim", self._recipe, item, token)
        return self._client._submit(op)

    def write(self, item: str, ops: Sequence[MultiOp]) -> Any:
        """Applies all of ``ops`` while the item is this member's, or none of them: then it raises
        :class:`ClaimLostError`. Gives what :meth:`Client.multi` gives."""
        if (token := self._gains.token_of(item)) is None:
            op = Op.recipe("partitioner_write", self._recipe, item, ops)
        else:
            op = Op.recipe("partitioner_write_claim", self._recipe, item, ops, token)
        return self._client._submit(op, to.multi_results)


def start_partitioner(
    client: Any,
    kind: Callable[..., Any],
    path: str,
    id: str,
    items: Iterable[str],
    capacity: int,
    timeout: float | None,
    even: bool,
    data: bytes,
) -> Any:
    """Begins to take part."""
    if not isinstance(even, bool):
        raise TypeError(f"even must be a bool, not {type(even).__name__}")
    for_run = False
    member = (id, list(items), capacity, even, for_run, data)
    return follow(client, kind, "partitioner_join", path, *member, timeout=timeout)
