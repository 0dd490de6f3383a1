"""Group membership."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .. import _conversion as to
from .._native import Op
from .._vocabulary import RecipeEvent
from .followed import Followed, follow
from .given import own_client
from .held import Acquisition, Held
from .listener import OnError


class Group:
    """A group that tracks the live members at a path, each with its own data and capacity."""

    _membership: Callable[..., Any]
    _members: Callable[..., Any]

    def __init__(self, client: Any, path: str) -> None:
        self._client, self.path = own_client(type(self), client), path

    def join(
        self, id: str, data: bytes = b"", capacity: int = 1, timeout: float | None = None
    ) -> Any:
        """Joins the group and returns the :class:`Membership`.

        If another member has the same ``id``, this method waits until the other member is gone. It
        waits even if this same client created the other member. Raises :class:`CallTimeoutError`
        after ``timeout`` seconds.
        """
        call = ("group_join", self.path, id, data, capacity)
        return Acquisition(self._client, self._membership, "", *call, timeout=timeout).run()

    def members(self) -> Any:
        """Returns the current members as a list of :class:`Member`, sorted by ID."""
        return self._client._submit(Op.recipe("group_members", self.path), to.members)

    def watch(
        self, callback: Callable[[RecipeEvent], object] | None = None, *, on_error: OnError = None
    ) -> Any:
        """Returns a :class:`Members` iterator that reports the current members, then each change.

        No change is missed, even if the connection is lost.

        With ``callback``, each item is passed to that function instead. See :func:`watch_data` for
        how it is called, and for ``on_error``.
        """
        call = ("group_watch", self.path)
        return follow(self._client, self._members, *call, callback=callback, on_error=on_error)


class Membership(Held):
    """This client's membership in a group."""

    _called = "membership"
    _given_by = "Group(client, path).join(id)"
    _release_op = "group_leave"

    def __init__(self, client: Any, recipe: int, token: int, path: str) -> None:
        super().__init__(client, recipe)
        self.token = token
        """The fencing token, which increases each time a member joins with this ID."""
        self.path = path
        """The path of the member's znode."""

    def update(self, data: bytes) -> Any:
        """Replaces this member's data. Raises :class:`ClaimLostError` if membership was lost."""
        return self._client._submit(Op.recipe("group_update", self._recipe, data))

    def leave(self, timeout: float | None = None) -> Any:
        """Leaves the group. See :meth:`release`."""
        return self.release(timeout)


class Members(Followed):
    """An iterator that yields a :class:`RecipeEvent` for each change in a group.

    In each event, ``member`` is the member's ID. ``data`` and ``capacity`` describe the member.
    """

    _stop_op = "group_ignore"
    _given_by = "Group(client, path).watch()"
