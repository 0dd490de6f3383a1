"""Leader election."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from .._native import Op
from .._vocabulary import ClosedError, ElectionLayout, Leader, RecipeEvent, RecipeEventKind
from ..errors import Error
from .followed import Followed
from .given import ScopeFactory, own_client
from .held import Acquisition, Hold
from .stopping import check_run, stopping_on_signals
from .tasks.failure import failure_reason
from .work_hold import WorkHold

if not TYPE_CHECKING:
    from .overridable import overridable_property
else:
    # mypy allows both an assignment to this kind of property and a read-only override.
    from functools import cached_property as overridable_property


class LeaderElection(ScopeFactory):
    """A leader election among the clients that campaign at the same path."""

    _leadership: Callable[..., Any]
    _term: Callable[..., Any]
    _scope_call = "lead()"

    def __init__(
        self, client: Any, path: str, layout: ElectionLayout, priority: int | None
    ) -> None:
        self._client, self.path = own_client(type(self), client), path
        self.layout, self.priority = layout, priority
        self._is_stopped = False
        self._running: set[Candidate] = set()
        self._latest: Leadership | None = None

    @overridable_property
    def is_leader(self) -> bool:
        """Whether a term that was won through this object is :attr:`~Leadership.held`.

        It contacts no server, so a probe or a request handler can read it on any thread.
        """
        return self._latest is not None and self._latest.held

    def _candidacy(self, data: bytes, timeout: float | None) -> Acquisition:
        call = ("election_campaign", self.path, data, self.layout, self.priority)
        return _Campaign(self, self._leadership, "", call, timeout)

    def stop(self) -> None:
        """Stops :meth:`run`, which notifies its work, waits for it to return, and then resigns.

        This method does not wait. Any thread, a signal handler or the work itself can call it.
        Later calls of :meth:`run` on this object return at once.
        """
        self._is_stopped = True
        for candidate in self._running.copy():
            candidate.stop()

    @contextmanager
    def _stoppable(self, work: object, stop_on_signals: bool) -> Iterator[Candidate]:
        """Validates the arguments of :meth:`run`, and provides the candidate for that call."""
        check_run(self._client, work, stop_on_signals)
        candidate = Candidate(self, "election_run", "the work has ended")
        try:
            self._running.add(candidate)
            if self._is_stopped:
                candidate.stop()
            with stopping_on_signals(candidate.stop, stop_on_signals):
                yield candidate
        except BaseException:
            candidate.abandon()
            raise
        finally:
            self._running.discard(candidate)

    def _looping(self) -> Candidate:
        """Returns the candidate for a call of :meth:`terms`."""
        return Candidate(self, "election_terms", "the loop over terms() has left this term")


class _Campaign(Acquisition):
    """An attempt to be elected, which records its term for :attr:`LeaderElection.is_leader`."""

    def __init__(
        self,
        election: LeaderElection,
        kind: Any,
        timeout_message: str | None,
        call: tuple[object, ...],
        timeout: float | None,
    ) -> None:
        super().__init__(election._client, kind, timeout_message, *call, timeout=timeout)
        self._election = election

    def _convert(self, value: Any) -> Any:
        if (term := super()._convert(value)) is not None:
            self._election._latest = term
        return term


class Candidate:
    """A candidate that campaigns repeatedly, for one call of ``run`` or ``terms``."""

    def __init__(self, election: LeaderElection, operation: str, leave_reason: str) -> None:
        self._election, self._client = election, election._client
        self._operation, self._leave_reason = operation, leave_reason
        self._recipe = 0
        self.is_stopped = False
        self.term: Any = None
        """The latest term."""

    def begin(self, data: bytes) -> Any:
        """Creates the native candidate, which campaigns in :meth:`next_term`."""

        def register(recipe: int) -> None:
            self._recipe = recipe

        election = self._election
        op = Op.recipe(self._operation, election.path, data, election.layout, election.priority)
        return self._client._submit(op, register)

    def next_term(self, timeout: float | None) -> Any:
        """Resigns the latest term, and waits for the next one. Returns ``None`` once stopped."""
        self._client._guard()
        self._leave_term()
        call = ("election_next_term", self._recipe)
        return _Campaign(self._election, self._election._term, None, call, timeout).run()

    @contextmanager
    def working(self, term: Term) -> Iterator[None]:
        """Wraps the work of ``run`` in one term, and logs an error that ends the run."""
        try:
            with term._working():
                yield
        except Exception as error:
            with suppress(Error):
                op = Op.recipe("election_log_failure", self._election.path, failure_reason(error))
                self._client._router.submit(op, lambda *_: None)
            raise

    def end(self) -> Any:
        """Resigns the latest term, and leaves the election."""
        self._leave_term()
        return self._client._submit(Op.recipe("election_end_terms", self._recipe))

    def abandon(self) -> None:
        """Resigns the latest term in the background, in case :meth:`end` was interrupted."""
        if self.term is not None:
            self.term._abandon()

    def stop(self) -> None:
        """Ends the campaign, or notifies the work of the current term without resigning it."""
        self.is_stopped = True
        if self.term is not None and self.term.held:
            self.term._expects_stop = True
        if self._recipe:
            with suppress(ClosedError):
                op = Op.recipe("election_stop", self._recipe)
                self._client._router.submit(op, lambda *_: None)

    def _leave_term(self) -> None:
        if self.term is not None:
            self.term._supersede(self._leave_reason)


class Leadership(Hold):
    """The leadership of an election, which this client holds until it resigns or loses it."""

    _called = "leadership"
    _given_by = "LeaderElection(client, path).campaign()"
    _release_op = "election_resign"


class Term(WorkHold, Leadership):
    """One term of leadership from :meth:`LeaderElection.run` or :meth:`LeaderElection.terms`.

    If the client loses leadership or its connection, the term's ``with`` block ends without an
    exception. The caller's loop can then continue with the next term.
    """

    _given_by = "LeaderElection(client, path).terms()"


class Observer(Followed):
    """An iterator that yields a :class:`Leader` each time the leader changes."""

    _stop_op = "election_ignore"
    _given_by = "LeaderElection(client, path).observe()"
    _called = "observer"

    def _begin(self) -> None:
        super()._begin()
        self._skips_to_latest = True

    def _on_event(self, event: RecipeEvent) -> None:
        if self._listener is not None and event.kind is RecipeEventKind.LEADER_CHANGED:
            self._listener.call_latest((self._item(event),))
        else:
            super()._on_event(event)

    def _item(self, event: RecipeEvent) -> Leader:
        return Leader(event.data, event.token)
