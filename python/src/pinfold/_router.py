"""Where the items of a client's inbox go. One implementation for both clients."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any
from weakref import WeakValueDictionary

from . import _native
from ._client.context import InContext
from ._client.coroutines import TaskStarter, warn_if_async
from ._vocabulary import (
    AuthFailedError,
    CallTimeoutError,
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
_EVENT_FIELD_COUNT = len(RecipeEvent._fields)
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
FORKED = "the process has forked since the client was made; make a new one"
FINAL_STATES = frozenset((SessionState.EXPIRED, SessionState.AUTH_FAILED, SessionState.CLOSED))


def recipe_event(value: tuple[Any, ...]) -> RecipeEvent:
    """The event of a recipe, from its plain fields."""
    return RecipeEvent(_RECIPE_EVENT_KINDS[value[0]], *value[1:_EVENT_FIELD_COUNT])


class _WhileOpen:
    """A callback that does nothing once the client is closing."""

    def __init__(self, native: _native.Client, callback: Callback) -> None:
        self._native, self._callback = native, callback

    def __call__(self, event: WatchEvent) -> None:
        if self._native.is_open():
            self._callback(event)

    def __repr__(self) -> str:
        return repr(self._callback)


class _Identity:
    """Stands for the equal callbacks of one path and kind, for as long as any of them is set."""

    __slots__ = ("__weakref__", "first_ticket")

    def __init__(self, first_ticket: int) -> None:
        self.first_ticket = first_ticket


class _OneShot(_WhileOpen):
    """The callback of a one-shot watch."""

    identity: _Identity


class _Follower:
    """The receiver of a recipe's events, and the events that wait for their turn."""

    def __init__(self, callback: Callback, end: Callable[..., object]) -> None:
        self.callback, self.end = callback, end
        self.events: deque[tuple[Any, ...]] = deque()

    def __call__(self) -> None:
        """Delivers the oldest event, unless all have been delivered early or skipped."""
        if self.events:
            value = self.events.popleft()
            # The last event of a recipe that has failed is followed by the exception.
            if len(value) > _EVENT_FIELD_COUNT:
                self.end(value[-1])
            self.callback(recipe_event(value))

    def __repr__(self) -> str:
        return repr(self.callback)


class Router:
    """Knows who waits for what, and hands each item over in the order of the inbox.

    ``run`` calls a user's callback: directly on the dispatcher thread, or by ``call_soon``.
    ``settle`` takes the answers.

    The synchronous client's threads register while the dispatcher thread delivers. There is no
    lock, because a signal handler could interrupt its holder and close the client. Instead, a
    receiver is registered before its operation is submitted, so its events cannot come too early.
    """

    def __init__(
        self,
        native: _native.Client,
        run: Callable[..., object],
        settle: Callable[[int, bool, Any], object],
        tasks: TaskStarter | None = None,
    ) -> None:
        self._native, self._tasks = native, tasks
        self.closed = False
        self.renews = False
        """Whether an expired session is followed by another, which has its watches."""
        self._run = run
        self._settle = settle
        self._receivers: dict[int, Callable[[bool, Any], object]] = {}
        self._once: dict[int, _OneShot] = {}
        self._identities: WeakValueDictionary[object, _Identity] = WeakValueDictionary()
        self._lasting: dict[int, Callback] = {}
        # Who hears of a recipe, and what ends with the client.
        self._recipes: dict[int, _Follower] = {}
        # The followers whose waiting events include a loss.
        self._losses: deque[_Follower] = deque()
        self._states: list[Callback] = []
        # What ends lasting watches, by their ticket.
        self._watch_endings: dict[int, Callable[[Error | None], object]] = {}
        self._endings: deque[Callable[[], object]] = deque()

    @property
    def runs_coroutines(self) -> bool:
        """Whether a callback can be an ``async def`` function."""
        return self._tasks is not None

    def submit(self, op: _native.Op, receive: Callable[[bool, Any], object]) -> int:
        """Submits an operation without waiting, from any thread, and returns its ticket.

        The thread that drains the inbox calls ``receive`` with ``True`` and the result, or with
        ``False`` and the error.
        """
        ticket = self._native.reserve()
        self._receivers[ticket] = receive
        try:
            self._native.submit_as(ticket, op)
        except Error:
            del self._receivers[ticket]
            raise
        self._native.end_turn()
        return ticket

    def checked(self, callback: Callback) -> Callback:
        """Validates an application's callback, and binds it to the current context."""
        if not callable(callback):
            raise TypeError(f"a callback must be callable, not {type(callback).__name__}")
        if self._tasks is not None:
            return InContext(self._tasks.wrap(callback))
        warn_if_async(callback)
        return InContext(callback)

    def watcher(self, callback: Callback) -> Callback:
        """Like :meth:`checked`, for a watch callback, which is skipped once the client closes."""
        return _WhileOpen(self._native, self.checked(callback))

    def arm(
        self, ticket: int, op: _native.Op, callback: Callback, lasting: bool = False
    ) -> _native.Op:
        """Registers the watch of ``op``, and returns the operation to submit under this ticket."""
        if lasting:
            self._lasting[ticket] = callback
            return op
        self._forget_replaced()
        watch = _OneShot(self._native, self.checked(callback))
        identity = _Identity(ticket)
        try:
            identity = self._identities.setdefault((op.watch_target(), callback), identity)
        except TypeError:
            # The callback is not hashable.
            identity = self._identities.setdefault((op.watch_target(), id(callback)), identity)
        watch.identity = identity
        self._once[ticket] = watch
        return op.with_watcher(identity.first_ticket)

    def _forget_replaced(self) -> None:
        for ticket in self._native.take_replaced_watches():
            self._once.pop(ticket, None)

    def disarm_after(self, ticket: int, error: BaseException) -> None:
        """Forgets the watch of a call that has raised, unless it may yet replace an equal one."""
        watch = self._once.get(ticket)
        may_succeed = isinstance(error, CallTimeoutError) or not isinstance(error, Error)
        if not may_succeed or watch is None or watch.identity.first_ticket == ticket:
            self.disarm(ticket)

    def disarm(self, ticket: int) -> None:
        """Forgets a watch or a recipe: its operation failed, or it was removed."""
        self._once.pop(ticket, None)
        self._lasting.pop(ticket, None)
        self._watch_endings.pop(ticket, None)
        self._recipes.pop(ticket, None)

    def follow(
        self, recipe: int, callback: Callback, end: Callable[..., object] = lambda *_: None
    ) -> None:
        """Registers for the events of a recipe, before its operation leaves under this ticket.
        ``end`` is called when the client ends before the recipe does, and with the error if the
        recipe fails."""
        self._recipes[recipe] = _Follower(callback, end)

    def on_state(self, callback: Callback) -> None:
        """Registers for the states of the session."""
        self._states.append(self.checked(callback))

    def on_session_end(self, ticket: int, callback: Callable[[Error | None], object]) -> None:
        """Registers for the end of the session, after which the watch of this ticket delivers
        nothing; forgotten with the watch. The callback gets ``None`` when the end was asked for."""
        self._watch_endings[ticket] = callback

    def on_end(self, callback: Callable[[], object]) -> None:
        """Registers for the end of the client: after it nothing comes."""
        self._endings.append(callback)
        if self.closed:
            self._run_endings()

    def route(self, items: list[Any]) -> None:
        """Hands over a batch of the inbox: kind, number and value of each item, in a flat list."""
        fields, reply, settle = iter(items), _native.REPLY, self._settle
        for kind, number, value in zip(fields, fields, fields, strict=True):
            if number in self._receivers and kind in (reply, _native.FAILURE):
                self._receivers.pop(number)(kind == reply, value)
            elif kind == reply:
                settle(number, True, value)
            elif kind == _native.FAILURE:
                self.disarm(number)
                self._settle(number, False, value)
            elif kind == _native.WATCH:
                self._watch(number, value)
            elif kind in (_native.RECIPE, _native.LOSS):
                self._recipe(number, value, kind == _native.LOSS)
            elif kind == _native.STATE:
                self._state(_STATES[value])
            else:
                self._end()

    def report_losses(self, call: Callable[[Callable[[], None]], object]) -> None:
        """Delivers every loss that has occurred through ``call``, ahead of scheduled callbacks.

        If ``run`` schedules its callbacks, the client calls this method before each of them.
        """
        while self._losses or self.collect_losses():
            follower = self._losses.popleft()
            while follower.events:
                call(follower)

    def collect_losses(self) -> bool:
        """Takes the losses from the inbox. Returns whether :meth:`report_losses` has any."""
        fields = iter(self._native.drain_losses())
        for kind, number, value in zip(fields, fields, fields, strict=True):
            if kind not in (_native.RECIPE, _native.LOSS):
                self.route([kind, number, value])
            elif follower := self._enqueue(number, value):
                self._losses.append(follower)
        return bool(self._losses)

    def _watch(self, number: int, value: tuple[str, str, int]) -> None:
        event = WatchEvent(_EVENT_KINDS[value[0]], value[1], value[2])
        self._forget_replaced()
        callback = self._once.pop(number, None) or self._lasting.get(number)
        if event.kind in REMOVALS:
            self.disarm(number)
        if callback is not None:
            self._run(callback, event)

    def _recipe(self, number: int, value: tuple[Any, ...], is_loss: bool) -> None:
        if follower := self._enqueue(number, value):
            self._run(follower)
            if is_loss and follower.events:
                self._losses.append(follower)

    def _enqueue(self, number: int, value: tuple[Any, ...]) -> _Follower | None:
        """Adds an event to those that wait for the recipe's follower, and returns the follower."""
        if follower := self._recipes.get(number):
            if value[0] == RecipeEventKind.ENDED:
                self._recipes.pop(number, None)
            elif value[0] == RecipeEventKind.LEADER_CHANGED:
                # An observer only needs the latest leader.
                follower.events.clear()
            follower.events.append(value)
        return follower

    def _state(self, state: SessionState) -> None:
        for callback in tuple(self._states):
            self._run(callback, state)
        if state in FINAL_STATES and not (self.renews and state is SessionState.EXPIRED):
            self._end_session(_failure(state))

    def _end_session(self, failure: Error | None = None) -> None:
        endings, self._watch_endings = self._watch_endings, {}
        self._once.clear()
        self._lasting.clear()
        for callback in endings.copy().values():
            self._run(callback, failure)

    def _end(self) -> None:
        self._end_session()
        self._endings.extend([follower.end for follower in self._recipes.copy().values()])
        self._recipes.clear()
        self.closed = True
        self._run_endings()

    def _run_endings(self) -> None:
        while True:
            try:
                callback = self._endings.popleft()
            except IndexError:
                return
            self._run(callback)


def _failure(state: SessionState) -> Error | None:
    """Why a session is over whose end nobody asked for: what changed since may be missed."""
    over = Outcome.SESSION_OVER.value
    if state is SessionState.EXPIRED:
        return SessionExpiredError("the session has expired", outcome=over)
    if state is SessionState.AUTH_FAILED:
        return AuthFailedError("the credentials were refused", outcome=over)
    return None
