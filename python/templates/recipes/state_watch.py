class StateWatch(flavour.StateWatch):
    """A running :func:`watch_data`, :func:`watch_children` or :func:`watch_owners`.

    ``with`` closes it on exit.  # sync
    ``async with`` closes it on exit.  # asyncio

    The end of the block also waits for a running callback, for up to 10 seconds.
    """


def watch_data(
    client: Client,
    path: str,
    callback: Callable[[bytes | None, Stat | None], object],
    *,
    on_error: OnError = None,
    timeout: float | None = None,
    wait: bool = False,
) -> Reply[StateWatch]:
    """Calls ``callback(data, stat)`` with a znode's current state, and again after each change.

    Both arguments are ``None`` while the znode does not exist. The watch can skip states, but
    always reaches the latest one, also after an outage or an expired session. Calls never overlap,
    and their exceptions are logged.

    Returns a :class:`StateWatch`, which runs until it or the client is closed.

    :param on_error: Receives the error if the watch cannot continue. By default, it is logged.
    :param timeout: The time limit for the first read, in seconds.
    :param wait: Whether to return only after the first call has finished.
        In a callback of the same client, this raises :class:`WouldDeadlockError`.  # sync
    """
    call = ("cache_watch_data", path)
    return start_watch(client, StateWatch, *call, callback, on_error, timeout, wait)


def watch_children(
    client: Client,
    path: str,
    callback: Callable[[list[str]], object],
    *,
    on_error: OnError = None,
    timeout: float | None = None,
    wait: bool = False,
) -> Reply[StateWatch]:
    """Calls ``callback(names)`` with a znode's sorted children, and again after each change.

    The list is empty while the znode does not exist. See :func:`watch_data` for the guarantees,
    the other arguments and the result.
    """
    call = ("cache_watch_children", path)
    return start_watch(client, StateWatch, *call, callback, on_error, timeout, wait)


def watch_owners(
    client: Client,
    path: str,
    callback: Callable[[dict[str, Owner]], object],
    *,
    on_error: OnError = None,
    timeout: float | None = None,
    wait: bool = False,
) -> Reply[StateWatch]:
    """Calls ``callback(owners)`` with the owners of a partitioner's items, and after each change.

    ``owners`` is a new dictionary from each owned item to its :class:`Owner`. The watch creates
    nothing, so the dictionary is empty while the partitioner does not exist. See :func:`watch_data`
    for the guarantees, the other arguments and the result.

    The dictionary is a hint. An owner appears before its work has started, and stays for a session
    timeout after a crash. It must therefore check ``hold.held`` before it answers a request.
    """
    call = ("cache_watch_owners", path, callback, on_error, timeout, wait)
    return start_watch(client, StateWatch, *call, convert=owners_argument)
