"""The owners of a partitioner's items."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True, slots=True)
class Owner:
    """The member that owns an item of a partitioner, as :func:`watch_owners` reports it."""

    id: str
    """The ID of the member."""
    data: bytes
    """The data that the member has published."""
    token: int
    """The fencing token of the member's hold on the item."""


def owners_argument(records: list[tuple[str, str, bytes | None, int]]) -> tuple[dict[str, Owner]]:
    """Converts a state of ``cache_watch_owners``, which has each member's data only once."""
    data = {member: body for _, member, body, _ in records if body is not None}
    owners = {
        item: Owner(id=member, data=data[member], token=token) for item, member, _, token in records
    }
    return (owners,)
