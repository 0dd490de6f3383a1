"""Items spread over the members of a group."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from .. import _conversion as to
from .._client.backlog import Backlog
from .._native import MultiOp, Op
from .._vocabulary import RecipeEvent, RecipeEventKind
from .followed import Followed, follow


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
    """This member's part in spreading items over a group, and an iterator over what it is told
    about an ``item``: ``partition_gained``, begin, with the fencing ``token``;
    ``partition_revoked``, come to an end with it, then :meth:`release` it; ``partition_lost``, stop
    at once. Ends with the session.

    :meth:`write` and :meth:`release` apply to the ownership of the item's last ``partition_gained``
    that the iterator has returned, or to the current ownership if there was none.
    """

    _stop_op = "partitioner_close"
    _given_by = "partitioner(client, path, id, items)"
    _gains: _PartitionBacklog

    def _begin(self) -> None:
        self._gains = _PartitionBacklog(self._client._unread_event_limit, self._on_end)
        self._backlog = self._gains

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
) -> Any:
    """Begins to take part."""
    call = ("partitioner_start", path, id, list(items), capacity)
    return follow(client, kind, *call, timeout=timeout)
