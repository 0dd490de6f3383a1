class _Ownership(flavour.Ownership, Term, Hold):  # sync
class _Ownership(Term, Hold, _recipes.Ownership):  # asyncio
    """The hold that the work of :meth:`Partitioner.run` receives."""


class Partitioner(_Events[RecipeEvent], _recipes.Partitioner):
    """A member of a group that divides items among its members. :func:`partitioner` returns it.

    Most programs call :meth:`run`. Without it, iterate over the events. Start the work on an
    ``item`` at ``partition_gained``. At ``partition_revoked``, finish that work and :meth:`release`
    the item. At ``partition_lost``, stop at once. After an expiry, the member rejoins in a new
    session.
    """

    # sync:
    def run(
        self, work: Callable[[str, _Ownership], object], *, stop_on_signals: bool = False
    # asyncio:
    async def run(
        self, work: Callable[[str, _Ownership], Awaitable[object]], *, stop_on_signals: bool = False
    # both:
    ) -> None:
        """Calls ``work(item, hold)`` on a new thread for each ownership of an item.  # sync
        """Calls ``work(item, hold)`` in a new task for each ownership of an item.  # asyncio

        # sync:
        ``work`` must check ``hold.held`` before each step, and return once it is false. A revoked
        item accepts ``hold.write`` until ``work`` has returned, and is only then released.
        # asyncio:
        ``work`` is cancelled when its item is revoked or lost, and must also check ``hold.held``
        before each step. A revoked item accepts ``hold.write`` until ``work`` has ended, and is
        only then released. Cancelling this call stops the run like :meth:`stop`. After a second
        cancellation, the run ends in the background. As in :meth:`LeaderElection.run`, ``work`` has
        ended only when its executor calls have returned.
        # both:

        If ``work`` returns earlier, or raises because of an outage, its item is released and
        claimed again. Two calls for one item never overlap. Any other error stops the run like
        :meth:`stop`, and the first one is raised with a note that names the item.

        The member has left its group when this method returns or raises, so call it only once.
        Events cannot be read beside it, and :meth:`close` only stops it.

        :param stop_on_signals: Whether SIGINT and SIGTERM stop this call, as for
            :meth:`LeaderElection.run`.
        :raises SessionExpiredError: If the session expires on a client without ``renew_session``.
        :raises ClaimLostError: If another client deletes this member's znode.
        """
        if (run := self._create_run(_Ownership)) is not None:
            with run.stoppable(work, stop_on_signals):
                ThreadedCalls(run, work).serve()  # sync
                await TaskCalls(run, work).serve()  # asyncio

    @operation("partitioner_close")
    def close(self, timeout):
        """{doc}

        Under :meth:`run`, this method acts like :meth:`stop`.
        """
        return self._close_recipe(timeout)

    @operation("partitioner_held")
    def held(self): ...

    @operation("partitioner_release")
    def release(self, item):
        if (token := self._gains.token_of(item)) is None:
            op = Op.recipe(CALL)
        else:
            op = Op.recipe("partitioner_release_claim", self._recipe, item, token)
        return self._client._submit(op)

    @operation("partitioner_write")
    def write(self, item, ops):
        """{doc}

        Returns the same results as :meth:`Client.multi`.
        """
        if (token := self._gains.token_of(item)) is None:
            op = Op.recipe(CALL)
        else:
            op = Op.recipe("partitioner_write_claim", self._recipe, item, ops, token)
        return self._client._submit(op, to.multi_results)


@operation("partitioner_join", items=to.words("items", items), for_run=False)
def partitioner(
    client, path, id, items: Iterable[str], capacity, timeout, *, even, data
) -> Reply[Partitioner]:
    """Joins the group at ``path`` as ``id``, and returns the :class:`Partitioner`.

    If another member has the same ID, the call waits until that member is gone, even if it belongs
    to this client.
    """
    if not isinstance(even, bool):
        raise TypeError(f"even must be a bool, not {type(even).__name__}")
    call = (CALL)
    return follow(client, Partitioner, *call, timeout=timeout)
