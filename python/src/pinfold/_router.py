"""Where the items of a client's inbox go. One implementation for both clients."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

from . import _native
from ._client.context import InContext
from ._vocabulary import (
    AuthFailedError,
    ClosedError,
    ClosingError,
    EventKind,
    NoWatcherError,
    Outcome,
    RecipeEvent,
    RecipeEventKind,
    SessionExpiredError,
    SessionState,
    WatchEvent,
)
from .errors import Error

Callback = Callable[[Any], object]

_EVENT_KINDS = {kind.value: kind for kind in EventKind}
_RECIPE_EVENT_KINDS = {kind.value: kind for kind in RecipeEventKind}
_STATES = {state.value: state for state in SessionState}
REMOVALS = frozenset(
    (
        EventKind.DATA_WATCH_REMOVED,
        EventKind.CHILD_WATCH_REMOVED,
        EventKind.PERSISTENT_WATCH_REMOVED,
    )
)
"""Last events of watches that were removed by their path."""
GONE = (NoWatcherError, ClosedError, ClosingError, SessionExpiredError, AuthFailedError)
"""Errors which say that there is no such watch any more."""
FINAL_STATES = frozenset((SessionState.EXPIRED, SessionState.AUTH_FAILED, SessionState.CLOSED))


def checked(callback: Callback) -> Callback:
    """What can be called when its time comes, and not refused only then."""
    if not callable(callback):
        raise TypeError(f"a callback must be callable, not {type(callback).__name__}")
    return InContext(callback)


def recipe_event(value: tuple[Any, ...]) -> RecipeEvent:
    """The event of a recipe, from its plain fields."""
    return RecipeEvent(_RECIPE_EVENT_KINDS[value[0]], *value[1:])


class Router:
    """Knows who waits for what, and hands each item over in the order of the inbox.

    ``run`` calls a user's callback: directly on the dispatcher thread, or by ``call_soon``.
    ``settle`` takes the answers. The lock is for the synchronous client, whose threads register
    while the dispatcher thread delivers; no callback is called with it held.
    """

    def __init__(
        self,
        run: Callable[..., object],
        settle: Callable[[int, bool, Any], object],
    ) -> None:
        self.closed = False
        self.renews = False
        """Whether an expired session is followed by another, which has its watches."""
        self._lock = threading.Lock()
        self._run = run
        self._settle = settle
        self._once: dict[int, Callback] = {}
        self._lasting: dict[int, Callback] = {}
        # Who hears of a recipe, and what ends with the client.
        self._recipes: dict[int, tuple[Callback, Callable[[], object]]] = {}
        # Events of a recipe that came before the answer that tells its number.
        self._early: dict[int, list[RecipeEvent]] = {}
        self._states: list[Callback] = []
        self._over = False
        # What ends lasting watches, by their ticket.
        self._watch_endings: dict[int, Callable[[Error | None], object]] = {}
        self._endings: list[Callable[[], object]] = []

    def arm(self, ticket: int, callback: Callback, lasting: bool = False) -> None:
        """Registers a watch, before its operation leaves under this ticket."""
        (self._lasting if lasting else self._once)[ticket] = checked(callback)

    def disarm(self, ticket: int) -> None:
        """Forgets a watch or a recipe: its operation failed, or it was removed."""
        # This takes no lock, because a forked process can get here. Iterate over copies.
        self._once.pop(ticket, None)
        self._lasting.pop(ticket, None)
        self._watch_endings.pop(ticket, None)
        self._recipes.pop(ticket, None)

    def follow(
        self, recipe: int, callback: Callback, end: Callable[[], object] = lambda: None
    ) -> None:
        """Registers for the events of a recipe, those that were early included. ``end`` is called
        when the client ends before the recipe does."""
        while True:
            with self._lock:
                early = self._early.pop(recipe, None)
                if early is None and not self.closed:
                    # Only now: what comes is delivered by another thread, and not before these.
                    self._recipes[recipe] = (callback, end)
                    return
            if early is None:
                self._run(end)
                return
            for event in early:
                self._run(callback, event)
            if early[-1].kind is RecipeEventKind.ENDED:
                return

    def on_state(self, callback: Callback) -> None:
        """Registers for the states of the session."""
        self._states.append(checked(callback))

    def on_session_end(self, ticket: int, callback: Callable[[Error | None], object]) -> None:
        """Registers for the end of the session, after which the watch of this ticket delivers
        nothing; forgotten with the watch. The callback gets ``None`` when the end was asked for."""
        with self._lock:
            if not self._over:
                self._watch_endings[ticket] = callback
                return
        # The watch cannot be armed any more: that fails, and tells why.
        self._run(callback, None)

    def on_end(self, callback: Callable[[], object]) -> None:
        """Registers for the end of the client: after it nothing comes."""
        with self._lock:
            if not self.closed:
                self._endings.append(callback)
                return
        self._run(callback)

    def route(self, items: list[Any]) -> None:
        """Hands over a batch of the inbox: kind, number and value of each item, in a flat list."""
        fields, reply, settle = iter(items), _native.REPLY, self._settle
        for kind, number, value in zip(fields, fields, fields, strict=True):
            if kind == reply:
                settle(number, True, value)
            elif kind == _native.FAILURE:
                self.disarm(number)
                self._settle(number, False, value)
            elif kind == _native.WATCH:
                self._watch(number, value)
            elif kind == _native.RECIPE:
                self._recipe(number, value)
            elif kind == _native.STATE:
                self._state(_STATES[value])
            else:
                self._end()

    def _watch(self, number: int, value: tuple[str, str, int]) -> None:
        event = WatchEvent(_EVENT_KINDS[value[0]], value[1], value[2])
        callback = self._once.pop(number, None) or self._lasting.get(number)
        if event.kind in REMOVALS:
            self.disarm(number)
        if callback is not None:
            self._run(callback, event)

    def _recipe(self, number: int, value: tuple[Any, ...]) -> None:
        event = recipe_event(value)
        with self._lock:
            follower = self._recipes.get(number)
            if follower is None:
                self._early.setdefault(number, []).append(event)
                return
            if event.kind is RecipeEventKind.ENDED:
                self._recipes.pop(number, None)
        self._run(follower[0], event)

    def _state(self, state: SessionState) -> None:
        for callback in tuple(self._states):
            self._run(callback, state)
        if state in FINAL_STATES and not (self.renews and state is SessionState.EXPIRED):
            self._end_session(_failure(state))

    def _end_session(self, failure: Error | None = None) -> None:
        with self._lock:
            self._over = True
            endings, self._watch_endings = self._watch_endings, {}
        self._once.clear()
        self._lasting.clear()
        for callback in endings.copy().values():
            self._run(callback, failure)

    def _end(self) -> None:
        self._end_session()
        with self._lock:
            self.closed = True
            endings, self._endings = self._endings, []
            endings += [end for _, end in self._recipes.copy().values()]
            self._early.clear()
            self._recipes.clear()
        for callback in endings:
            self._run(callback)


def _failure(state: SessionState) -> Error | None:
    """Why a session is over whose end nobody asked for: what changed since may be missed."""
    over = Outcome.SESSION_OVER.value
    if state is SessionState.EXPIRED:
        return SessionExpiredError("the session has expired", outcome=over)
    if state is SessionState.AUTH_FAILED:
        return AuthFailedError("the credentials were refused", outcome=over)
    return None
