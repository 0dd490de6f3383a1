class Membership(_Held):
    """This client's membership in a group.

    As a context manager, it leaves the group at the end of the block.
    """

    _called = "membership"
    _given_by = "Group(client, path).join(id)"
    _release_op = "group_leave"

    def __init__(self, client: Client, recipe: int, token: int, path: str) -> None:
        super().__init__(client, recipe)
        self.token = token
        """The fencing token, which increases each time a member joins with this ID."""
        self.path = path
        """The path of the member's znode."""

    @operation("group_update")
    def update(self, data): ...

    @operation("group_leave")
    def leave(self, timeout):
        return self.release(timeout)


class Members(_Events[RecipeEvent]):
    """An iterator that yields a :class:`RecipeEvent` for each change in a group.

    In each event, ``member`` is the member's ID. ``data`` and ``capacity`` describe the member.
    """

    _stop_op = "group_ignore"
    _given_by = "Group(client, path).watch()"


class Group:
    """A group that tracks the live members at a path, each with its own data and capacity."""

    def __init__(self, client: Client, path: str) -> None:
        self._client, self.path = own_client(type(self), client), path

    @operation("group_join")
    def join(self, id, data, capacity, timeout) -> Reply[Membership]:
        call = (CALL)
        return Acquisition(self._client, Membership, "", *call, timeout=timeout).run()

    @operation("group_members")
    def members(self): ...

    @operation("group_watch")
    def watch(self, callback, *, on_error) -> Reply[Members]:
        call = (CALL)
        return follow(self._client, Members, *call, callback=callback, on_error=on_error)
