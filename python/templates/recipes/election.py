class _Leadership(_Hold, _recipes.Leadership):
    @operation("election_resign")
    def resign(self, timeout):
        return self.release(timeout)


class Leadership(_Leadership):
    """The leadership of an election, which this client holds until it resigns or loses it.

    # sync:
    A ``with`` block resigns at its end, and then raises :class:`ClaimLostError` if leadership was
    lost during the block.
    # asyncio:
    An ``async with`` block resigns at its end. If leadership is lost, the block is cancelled and
    raises :class:`ClaimLostError`.
    # both:
    """


class Term(_Leadership, _recipes.Term):
    """One term of leadership from :meth:`LeaderElection.run` or :meth:`LeaderElection.terms`.

    # sync:
    A ``with`` block resigns at its end. Check ``held``, or call ``wait_lost``, to know when to
    stop. The block is entered even if the term was just lost, so check ``held`` first.
    # asyncio:
    An ``async with`` block resigns at its end. If leadership is lost, the block is cancelled and
    ends without an exception, so that the loop can continue with the next term.
    # both:
    """

    if TYPE_CHECKING:
        # The result `bool` tells a type checker that the block can absorb an exception.
        # sync:
        def __exit__(
            self, kind: object, error: BaseException | None = None, _: object = None
        # asyncio:
        async def __aexit__(
            self, kind: object, error: BaseException | None, _: object
        # both:
        ) -> bool: ...


class Observer(_Events[Leader], _recipes.Observer):
    """An iterator that yields a :class:`Leader` each time the leader changes."""


class LeaderElection(_recipes.LeaderElection):
    """A leader election among the clients that campaign at the same path."""

    _leadership = Leadership
    _term = Term

    @checks_option_names
    @operation("election_campaign")
    def __init__(self, client, path, *, layout, priority: int | None = None) -> None:
        """Creates a handle for the election at ``path``. Call :meth:`run` to join it."""
        super().__init__(client, path, layout, priority)

    # sync:
    def run(
        self, work: Callable[[Term], _T], data: bytes = b"", *, stop_on_signals: bool = False
    # asyncio:
    async def run(
        self,
        work: Callable[[Term], Awaitable[_T]],
        data: bytes = b"",
        *,
        stop_on_signals: bool = False,
    # both:
    ) -> _T | None:
        # sync:
        """Calls ``work(term)`` on the calling thread each time that this client is elected.
        # asyncio:
        """Calls ``work(term)`` in the calling task each time that this client is elected.
        # both:

        # sync:
        ``work`` must return once ``term.held`` is false. This method then campaigns again, as it
        does if ``work`` raises because the term or the connection was lost, or because
        # asyncio:
        ``work`` is cancelled when its term is lost. Once it has ended, this method campaigns again,
        as it does if ``work`` raises because the term or the connection was lost, or because
        # both:
        a request has timed out.

        If ``work`` returns or raises another error while it leads, this method resigns, and returns
        the value or raises the error. After :meth:`stop`, it notifies ``work`` as for a loss, waits
        for it, and only then resigns. It returns ``None`` if no call of ``work`` has returned a
        value after the stop, and if the client is closed.

        # asyncio:
        ``work`` has ended only when its calls of ``asyncio.to_thread`` and ``run_in_executor`` have
        returned, except those that it has given up, as with ``wait_for``. A call that another task
        still awaits delays only a stop or an error, for up to 30 seconds. Subprocesses and the
        threads of anyio are not waited for.

        # both:
        After a loss, Pinfold's errors are also absorbed as a ``__cause__`` or as a whole exception
        group.

        :param data: The data that identifies this candidate to other clients.
        :param stop_on_signals: Whether SIGINT and SIGTERM stop this call, which must then run on
            the main thread. After resigning, it calls the application's own handler. A signal that
            comes over a second after the first raises ``KeyboardInterrupt``.
        :raises SessionExpiredError: If the session expires on a client without ``renew_session``.
        """
        return flavour.run_election(self, work, data, stop_on_signals)  # sync
        return await flavour.run_election(self, work, data, stop_on_signals)  # asyncio

    @operation("election_terms")
    def terms(self, data, timeout) -> Generator[Term, None, None]:  # sync
    def terms(self, data, timeout) -> AsyncGenerator[Term, None]:  # asyncio
        """Campaigns repeatedly, and yields a :class:`Term` each time that this client is elected.

        The loop ends when the client is closed. After a session expires, it continues in a new
        session, which may differ from the client's. Write with :meth:`Hold.write` for that reason.

        A term's block absorbs the same errors as :meth:`run`. The loop warns once if it rejoins
        after an expiry and the client lacks ``renew_session``.

        :param timeout: The time to wait for each term, in seconds. After this time the loop raises
            :class:`CallTimeoutError`.
        """
        return flavour.terms(self._looping(), data, timeout)

    @operation("election_campaign")
    def campaign(self, data, timeout) -> Reply[Leadership]:
        return self._candidacy(data, timeout).run()

    @operation("election_campaign")
    def lead(self, data, timeout) -> Scope[Leadership]:
        """Returns a context manager that campaigns on entry and resigns on exit."""
        return Scope._of(lambda: self._candidacy(data, timeout))

    @operation("election_leader")
    def leader(self): ...

    @operation("election_candidates")
    def candidates(self): ...

    @operation("election_observe")
    def observe(
        self, callback: Callable[[Leader], object] | None = None, *, on_error
    ) -> Reply[Observer]:
        """Returns an iterator that yields the current :class:`Leader` and each later leader.

        A slow reader skips to the latest leader. While there is no leader, the iterator yields a
        :class:`Leader` with token 0 and empty data. The iterator ends when :meth:`Observer.close`
        is called or the client is closed.
        """
        call = (CALL)
        return follow(self._client, Observer, *call, callback=callback, on_error=on_error)
