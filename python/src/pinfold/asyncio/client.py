"""The asyncio client."""

from __future__ import annotations

import asyncio
import os
import warnings
from asyncio import _get_running_loop
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from .. import _native
from .. import _vocabulary as vocabulary
from .._client.coroutines import TaskStarter
from .._client.limit import BACKLOG_TRIES, LATE, SERVED, TRIES, seconds
from .._client.log import LOG
from .._client.waiting import wake_loop_while
from .._router import FORKED, GONE, Callback, Router
from .._session import Session
from .._stream import AsyncStream
from .._vocabulary import (
    CallTimeoutError,
    CancelledError,
    ClosedError,
    ForkedError,
    Outcome,
    RecipeEventKind,
    SessionState,
    WatchEvent,
    WatchMode,
)
from ..errors import Error
from ._operations import Operations
from .answer import Answer

_BATCH = 1024


class Watch(AsyncStream[WatchEvent]):
    """A lasting watch: an asynchronous iterator over its events, and a context manager that
    removes it. When the session expires the iterator raises :class:`SessionExpiredError`, as
    changes may be missed."""

    ticket: int
    path: str
    mode: WatchMode

    def __init__(self, client: Client, ticket: int, path: str, mode: WatchMode) -> None:
        super().__init__(client._attend)
        self.ticket, self.path, self.mode = ticket, path, mode
        self._client = client

    def remove(self, timeout: float | None = None) -> Answer[None]:
        """Removes it from the server; the iterator ends after the events that have come."""
        return self._client.remove_watches(self, timeout=timeout)

    async def __aenter__(self) -> Watch:
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        # What the block has raised says more than what goes wrong here.
        with suppress(*GONE if kind is None else (Error,)):
            await self.remove()


class Client(Session, Operations):
    """A client for asyncio.

    A request takes its place in the session's order when it is made, not when it is awaited, so
    many can be under way; answers and callbacks come in the order the session saw them. A call
    that is refused (closed client, full window, forked process) raises at once.

    It may be made before there is an event loop, and used in one loop after another, by one at a
    time. Other threads may make calls for ``asyncio.run_coroutine_threadsafe``.

    An ``async def`` callback runs as a task, so such callbacks start in order but can overlap.
    Those of a state watch, cache, observer or group never overlap.
    """

    _watch = Watch

    def _open(
        self, options: dict[str, Any], environ: Mapping[str, str] | None, is_app: bool = False
    ) -> None:
        # First, so that nothing is missed of what is said.
        LOG.start()
        self._unread_event_limit = options.get("unread_event_limit", vocabulary.UNREAD_EVENT_LIMIT)
        native = _native.Client(options, environ, is_app)
        self._own(native, options["renew_session"])

    def _own(self, native: _native.Client, renews: bool) -> None:
        self._native = native
        self._process = os.getpid()
        self._router = Router(native, self._call, self._settle, TaskStarter())
        self._router.renews = renews
        # Whose loop the inbox is drained on; none before the first call in a loop.
        self._loop: asyncio.AbstractEventLoop | None = None
        self._waiting: dict[int, tuple[Answer[Any] | None, Any, Any]] = {}
        # Operations of recipes whose time limit has passed, until they complete.
        self._late: set[int] = set()
        self._in_turn = False
        self._is_delivering_task = False
        self._fd = native.fd()
        self._router.on_end(self._end)
        running = _get_running_loop()
        if running is not None:
            self._enter(running)

    def _enter(self, running: asyncio.AbstractEventLoop | None) -> asyncio.AbstractEventLoop:
        """The loop of a call that is made where ``running`` runs. The client follows its calls
        from loop to loop, but for those that are made elsewhere while its own loop runs."""
        own = self._loop
        if running is own and own is not None:
            return own
        if os.getpid() != self._process:
            # The child must not drain the inbox, which would take the parent's events.
            raise ForkedError(FORKED)
        if running is None or (own is not None and own.is_running()):
            if own is None or own.is_closed():
                raise RuntimeError("no event loop runs here: call the client in a coroutine")
            return own
        if own is not None and own.is_closed():
            # Nobody can be told there.
            for ticket, (_, convert, abandon) in self._waiting.items():
                self._waiting[ticket] = (None, convert, abandon)
        elif own is not None:
            own.remove_reader(self._fd)
        self._loop = running
        self._end_turn()
        if not self._router.closed:
            running.add_reader(self._fd, self._drain)
        return running

    def _attend(self) -> None:
        """Sees to it that events come to the loop that runs here."""
        running = _get_running_loop()
        if self._enter(running) is not running:
            raise RuntimeError("the client is in use in another event loop, which gets its events")

    def _new_stream(self) -> AsyncStream[Any]:
        return AsyncStream(self._attend)

    async def connect(self, timeout: float | None = None) -> Client:
        """Waits until the session is connected, for ``connect_timeout_ms`` at most, and for
        ``timeout`` seconds: then it raises :class:`CallTimeoutError`."""
        await self._submit(None, timeout=timeout)
        return self

    def renew(self) -> Client:
        """A client with a new session and the same options, for after this one has expired.
        Watches, ephemeral nodes and callbacks belong to the old session and do not come along."""
        client = type(self).__new__(type(self))
        client._unread_event_limit = self._unread_event_limit
        client._own(self._native.renew(), self._router.renews)
        return client

    def states(self) -> AsyncStream[SessionState]:
        """Returns an iterator over the session's later states, which ends with the client."""
        states: AsyncStream[SessionState] = self._states()
        return states

    def add_watch(
        self,
        path: str,
        mode: WatchMode = WatchMode.PERSISTENT,
        callback: Callable[[WatchEvent], object] | None = None,
        *,
        timeout: float | None = None,
    ) -> Answer[Watch]:
        """Sets a watch that lasts until it is removed or the client is closed.

        The znode does not need to exist. Events go to ``callback``, or else to the returned
        iterator. The iterator raises :class:`SessionExpiredError` if the session expires, because
        changes may be missed, and :class:`NoWatcherError` if its unread events reach
        ``unread_event_limit``. A watch with a callback also logs these errors.
        """
        watch: Answer[Watch] = self._add_watch(path, mode, callback, timeout)
        return watch

    def remove_watches(self, watch: Watch, *, timeout: float | None = None) -> Answer[None]:
        """Removes a persistent watch, which delivers no event after this call has completed."""
        answer: Answer[None] = self._remove_watch(watch, timeout)
        return answer

    def close(self) -> Answer[None]:
        """Ends the session: its ephemeral nodes go, waiting calls fail, and the iterators end.
        May be called again, in a callback, and where no event loop runs.

        An ``async with`` block is cancelled before its lock is released. Watch callbacks that have
        not started are dropped.

        The work of a ``run`` keeps its term or item until it has ended. If that takes over a
        second, this call completes, and the session ends with the work or after its timeout."""
        self._native.close()
        running = _get_running_loop()
        is_forked = os.getpid() != self._process
        if is_forked or (running is None and (self._loop is None or self._loop.is_closed())):
            # The end will not be seen here.
            return _done(running)
        answer: Answer[None] = Answer(loop=self._enter(running))
        self._router.on_end(partial(_finish, answer))
        return answer

    async def __aenter__(self) -> Client:
        try:
            return await self.connect()
        except BaseException:
            await self.close()
            raise

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __del__(self) -> None:
        native = getattr(self, "_native", None)
        if native is not None and native.is_open():
            warnings.warn(f"unclosed {self!r}", ResourceWarning, stacklevel=2, source=self)
            native.close()

    def _submit(
        self,
        op: _native.Op | None,
        convert: Callable[[Any], Any] | None = None,
        watch: Callback | None = None,
        ticket: int = 0,
        abandon: Callable[[Any], object] | None = None,
        timeout: float | None = None,
        backlog: str | None = None,
    ) -> Answer[Any]:
        """Submits an operation; without one it is the first connection that is waited for."""
        running = _get_running_loop()
        plain = ticket == 0 and watch is None and abandon is None and timeout is None
        if plain and running is not None and running is self._loop and op is not None:
            # Most calls: an answer is all that is wanted.
            return self._ask(running, op, convert)
        limit = seconds(timeout)
        loop = self._enter(running)
        answer: Answer[Any] = Answer(loop=loop)
        is_lasting = ticket != 0
        ticket = ticket or self._native.reserve()
        # Before it leaves: the answer may come at once, where the call is made in another thread.
        self._waiting[ticket] = (answer, convert, abandon)
        if abandon is not None:
            answer.is_won = True
            answer.add_done_callback(partial(self._give_up, ticket))
        else:
            answer._native, answer._ticket = self._native, ticket
        try:
            if watch is not None and op is not None:
                op = self._router.arm(ticket, op, watch, is_lasting)
            if op is None:
                self._native.connect_as(ticket)
            else:
                self._native.submit_as(ticket, op)
        except BaseException:
            del self._waiting[ticket]
            self._router.disarm(ticket)
            raise
        if running is not loop:
            self._native.end_turn()
        elif not self._in_turn:
            self._begin_turn(loop)
        if limit is not None:
            start = loop.call_soon if running is loop else loop.call_soon_threadsafe
            start(self._limit, ticket, answer, limit, backlog)
        return answer

    def _ask(
        self,
        loop: asyncio.AbstractEventLoop,
        op: _native.Op,
        convert: Callable[[Any], Any] | None,
    ) -> Answer[Any]:
        """Submits an operation in the client's own loop, which alone takes the answers."""
        answer: Answer[Any] = Answer(loop=loop)
        ticket = self._native.submit(op)
        answer._native, answer._ticket = self._native, ticket
        self._waiting[ticket] = (answer, convert, None)
        if not self._in_turn:
            self._begin_turn(loop)
        return answer

    def _begin_turn(self, loop: asyncio.AbstractEventLoop) -> None:
        # The first call leaves at once; those that follow it in this turn leave together.
        self._in_turn = True
        loop.call_soon(self._end_turn)
        wake_loop_while(self._waiting)

    def _end_turn(self) -> None:
        self._in_turn = False
        self._native.end_turn()

    def _limit(self, ticket: int, answer: Answer[Any], limit: float, backlog: str | None) -> None:
        """Sees to it that an operation ends in time."""
        if limit == 0:
            self._try(ticket, answer, TRIES, backlog)
            return
        timer = answer.get_loop().call_later(limit, self._expire, ticket, answer)
        answer.add_done_callback(lambda _: timer.cancel())

    def _try(self, ticket: int, answer: Answer[Any], left: int, backlog: str | None = None) -> None:
        """Lets an operation go on for as long as the servers take to answer so many times."""
        if answer.done():
            return
        if left == 0 or self.state not in SERVED:
            self._expire(ticket, answer)
            return

        def looked(look: asyncio.Future[Any]) -> None:
            # What went wrong is told by the operation itself.
            stat = None if look.cancelled() or look.exception() else look.result()
            has_backlog = backlog and stat and stat.num_children
            self._try(ticket, answer, BACKLOG_TRIES if has_backlog else left - 1)

        try:
            self._submit(_native.Op.exists(backlog or "/", False)).add_done_callback(looked)
        except Error:
            self._expire(ticket, answer)

    def _expire(self, ticket: int, answer: Answer[Any]) -> None:
        """The time limit of an operation has passed. One of a recipe completes at once; one of the
        session cannot be taken back."""
        if self._native.cancel(ticket):
            self._late.add(ticket)
        elif not answer.done():
            answer.set_exception(CallTimeoutError(LATE, outcome=Outcome.MAYBE_APPLIED.value))

    def _give_up(self, ticket: int, answer: asyncio.Future[Any]) -> None:
        """Whoever waited for a recipe was cancelled, and so is what the recipe does."""
        if answer.cancelled():
            self._native.cancel(ticket)

    def _call(self, callback: Callable[..., object], *arguments: Any) -> None:
        """Schedules a callback on the loop, or calls it at once if it delivers a task."""
        if self._loop is None or self._is_delivering_task or self._loop.is_closed():
            callback(*arguments)
        else:
            self._loop.call_soon(self._call_after_losses, callback, *arguments)

    def _call_after_losses(self, callback: Callable[..., object], *arguments: Any) -> None:
        self._router.report_losses(self._call_now)
        callback(*arguments)

    def _call_now(self, callback: Callable[[], object]) -> None:
        try:
            callback()
        except Exception as error:
            context = {"message": f"callback {callback!r} raised", "exception": error}
            asyncio.get_running_loop().call_exception_handler(context)

    def _drain(self) -> None:
        items = self._native.drain(_BATCH)
        # A task is always alone in its batch. It is delivered at once, so that its handler runs
        # before the next drain. If that handler blocks the loop, the worker can still return the
        # tasks in the inbox.
        self._is_delivering_task = _ends_with_task(items)
        try:
            self._router.route(items)
        finally:
            self._is_delivering_task = False

    def _settle(self, ticket: int, succeeded: bool, value: Any) -> None:
        answer, convert, abandon = self._waiting.pop(ticket)
        if ticket in self._late:
            self._late.remove(ticket)
            if isinstance(value, CancelledError):
                # Only a wait for other clients is known to have changed nothing.
                outcome = value.outcome if abandon is None else Outcome.NOT_APPLIED.value
                value = CallTimeoutError(LATE, outcome=outcome)
        if answer is None or answer.done():
            # Given up: if the operation was done all the same, what it won is given back.
            if succeeded and abandon is not None:
                _give_back(abandon, value)
        elif not succeeded:
            answer.set_exception(value)
        else:
            if abandon is not None:
                answer.give_back = partial(_give_back, abandon, value)
            try:
                answer.set_result(value if convert is None else convert(value))
            except Exception as error:
                answer.set_exception(error)

    def _end(self) -> None:
        if self._loop is not None and not self._loop.is_closed():
            self._loop.remove_reader(self._fd)
        # Whoever waits for a connection that there will not be.
        for ticket in tuple(self._waiting):
            self._settle(ticket, False, ClosedError("the client is closed"))


def _finish(answer: asyncio.Future[None]) -> None:
    if not answer.done():
        answer.set_result(None)


def _done(loop: asyncio.AbstractEventLoop | None) -> Answer[None]:
    """An answer that is there, also where no loop runs."""
    if loop is None:
        loop = asyncio.new_event_loop()
        loop.close()
    answer: Answer[None] = Answer(loop=loop)
    answer.set_result(None)
    return answer


def _ends_with_task(items: list[Any]) -> bool:
    """Whether a batch gives a task to a worker, which is always the last of it."""
    if not items:
        return False
    kind, _, value = items[-3:]
    return bool(kind == _native.RECIPE and value[0] == RecipeEventKind.ASSIGNED.value)


def _give_back(abandon: Callable[[Any], object], value: Any) -> None:
    """Gives back what nobody waits for any more."""
    # A client that closes by now refuses: what else is to be done goes on.
    with suppress(Error):
        if asyncio.isfuture(answer := abandon(value)):
            # The resource may have ended meanwhile, which is no failure.
            answer.add_done_callback(lambda done: done.cancelled() or done.exception())
