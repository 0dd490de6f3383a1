"""Leader election."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .. import _conversion as to
from .._native import Op
from .._vocabulary import ElectionLayout, Leader, RecipeEvent, RecipeEventKind
from .followed import Followed, follow
from .given import own_client
from .held import Acquisition, Hold, Scope


class LeaderElection:
    """A leader election among the clients that campaign at the same path."""

    _leadership: Callable[..., Any]
    _scope: type[Scope]
    _observer: Callable[..., Any]
    _term: Callable[..., Any]

    def __init__(
        self,
        client: Any,
        path: str,
        *,
        layout: ElectionLayout = ElectionLayout.PINFOLD,
        priority: int | None = None,
    ) -> None:
        """Creates a handle for the election at ``path``. Call :meth:`campaign` to join it.

        :param layout: The naming scheme for the candidates' znodes. Use another library's layout to
            share the election with clients of that library.
        :param priority: The priority of this candidate, from 0 to 999. When leadership becomes
            vacant, the waiting candidate with the highest priority is elected. If any candidate has
            a priority, all candidates must have one.
        """
        self._client, self.path = own_client(type(self), client), path
        self.layout, self.priority = layout, priority

    def campaign(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Joins the election, waits to be elected and returns the :class:`Leadership`.

        Other clients can read ``data`` to identify the leader. Raises :class:`CallTimeoutError`
        after ``timeout`` seconds. If the wait times out or is cancelled, the candidate is
        withdrawn.
        """
        return self._candidacy(data, timeout).run()

    def _candidacy(self, data: bytes, timeout: float | None) -> Acquisition:
        call = ("election_campaign", self.path, data, self.layout, self.priority)
        return Acquisition(self._client, self._leadership, "", *call, timeout=timeout)

    def lead(self, data: bytes = b"", timeout: float | None = None) -> Any:
        """Returns a context manager that campaigns on entry and resigns on exit."""
        return self._scope._of(lambda: self._candidacy(data, timeout))

    def _begin_terms(self, data: bytes) -> Any:
        op = Op.recipe("election_terms", self.path, data, self.layout, self.priority)
        return self._client._submit(op)

    def _next_term(self, terms: int, previous: Term | None, timeout: float | None) -> Any:
        self._supersede(previous)
        call = ("election_next_term", terms)
        return Acquisition(self._client, self._term, "", *call, timeout=timeout).run()

    def _end_terms(self, terms: int, last: Term | None) -> Any:
        self._supersede(last)
        return self._client._submit(Op.recipe("election_end_terms", terms))

    def _supersede(self, term: Term | None) -> None:
        """Notifies the work of a term that is still held, before the Rust core resigns it."""
        if term is not None and term._is_open:
            self._client._call_now(lambda: term._lose("the loop over terms() has left this term"))
            term._released = True

    def leader(self) -> Any:
        """Returns the current :class:`Leader`, or ``None`` if there is no leader."""
        op = Op.recipe("election_leader", self.path, self.layout)
        return self._client._submit(op, to.leader)

    def candidates(self) -> Any:
        """Returns a :class:`Participant` for the leader and each waiting candidate, in order."""
        op = Op.recipe("election_candidates", self.path, self.layout)
        return self._client._submit(op, to.participants)

    def observe(self) -> Any:
        """Returns an iterator that yields the current :class:`Leader` and each later leader.

        While there is no leader, the iterator yields a :class:`Leader` with token 0 and empty data.
        The iterator ends when :meth:`Observer.close` is called or the client is closed.
        """
        call = ("election_observe", self.path, self.layout)
        return follow(self._client, self._observer, *call)


class Leadership(Hold):
    """The leadership of an election, which this client holds until it resigns or loses it."""

    _called = "leadership"
    _given_by = "LeaderElection(client, path).campaign()"
    _release_op = "election_resign"

    def resign(self, timeout: float | None = None) -> Any:
        """Resigns so that the next candidate can become the leader. See :meth:`release`."""
        return self.release(timeout)


class Term(Leadership):
    """One term of leadership from :meth:`LeaderElection.terms`.

    If the client loses leadership, the term's ``with`` block ends without an exception. The
    caller's loop can then continue with the next term.
    """

    _given_by = "LeaderElection(client, path).terms()"
    _ends_quietly = True


class Observer(Followed):
    """An iterator that yields a :class:`Leader` each time the leader changes."""

    _stop_op = "election_ignore"
    _given_by = "LeaderElection(client, path).observe()"

    def _on_event(self, event: RecipeEvent) -> None:
        # Do not yield `SESSION_RENEWED` events. After a renewal, a separate event reports the
        # current leader.
        if event.kind is not RecipeEventKind.SESSION_RENEWED:
            super()._on_event(event)

    def _item(self, event: RecipeEvent) -> Leader:
        return Leader(event.data, event.token)
