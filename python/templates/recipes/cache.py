class TreeCache(_Events[RecipeEvent], flavour.TreeCache):
    """A local copy of a znode and its descendants. :func:`tree_cache` returns it.

    As an iterator, it first yields an event for each existing znode, followed by ``initialized``.
    It then yields an event for each change. Unread changes to one znode are merged into one event.
    """

    @operation("cache_get")
    def get(self, path):
        return to.cached(self._client._dispatcher.look_up(CALL))  # sync
        ...  # asyncio

    @operation("cache_children")
    def children(self, path):
        return self._client._dispatcher.look_up(CALL)  # sync
        ...  # asyncio


@operation("cache_start", max_depth=depth, asked=True)
def tree_cache(
    client, path, max_depth: int | None = None, timeout, *, callback, on_error
) -> Reply[TreeCache]:
    """{doc}

    :param max_depth: The number of levels to cache below the znode. 0 caches only the znode, 1 adds
        its children, and ``None`` caches the whole subtree.
    """
    depth = -1 if max_depth is None else max_depth
    # The `True` argument tells the Rust core to buffer changes until we call `cache_next`. Without
    # it, the events would pile up if the application never iterates over the cache.
    call = (CALL)
    return follow(client, TreeCache, *call, timeout=timeout, callback=callback, on_error=on_error)
