class PersistentNode(_Events[RecipeEvent]):
    """A znode that is recreated whenever it disappears. :func:`persistent_node` returns it.

    Iterating over this object yields ``node_kept``, ``node_gone`` and ``node_waiting`` events.
    """

    _stop_op = "persistent_node_close"
    _given_by = "persistent_node(client, path)"

    @operation("persistent_node_kept")
    def kept(self, timeout):
        op = Op.recipe(CALL)
        return wait(self._client, op, KeptNode._make, timeout)

    @operation("persistent_node_now")
    def now(self): ...

    @operation("persistent_node_set")
    def set(self, data): ...


@operation("persistent_node_start")
def persistent_node(client, path, data, mode) -> Reply[PersistentNode]:
    return follow(client, PersistentNode, CALL)
