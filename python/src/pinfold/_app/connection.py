"""The client of an application, which every thread and event loop of a process shares."""

from __future__ import annotations

import asyncio
import json
import os
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Protocol, TypeVar

from .._client.duration import Duration, to_seconds
from .._client.environment import Redirection, current_redirection
from .._client.limit import LATE, seconds
from .._client.table import ClientOptions
from .._client.waiting import wake_loop_while
from .._native import Op, describe_options, queue_identity
from .._option_names import unknown_option
from .._vocabulary import IN_FLIGHT_LIMIT, CallTimeoutError, CancelledError, SessionExpiredError
from ..client import Client
from ..errors import Error
from ..pipeline import Pipeline
from .sessions import Membership

T = TypeVar("T")

Call = Callable[[Op, float | None], Awaitable[Any]]
"""Runs an operation of a recipe with a timeout in seconds, and returns its result.

Logic that has a blocking and an asyncio form is written once, as a coroutine that takes a ``Call``.
The blocking form passes :meth:`Connection.call_blocking` and runs the coroutine with
:func:`complete`.
"""

TimedCall = Callable[[Op], Awaitable[Any]]
"""Runs an operation like a ``Call``, with the time that is left until a deadline."""

_Reply = asyncio.Future[tuple[bool, Any]]

_SessionKey = tuple[int, Redirection | None]
"""A process ID, because a forked process cannot use its parent's client, and the running test."""

_CLOSE_SECONDS = 10.0
"""How long closing a connection waits for the submissions that are under way."""

_POLL_SECONDS = 0.002

_MAX_READ_WINDOW = 128
"""Bounds the memory of a call that reads many jobs, each of which can have a large payload."""

_REQUESTS_PER_READ = 32
"""The part of ``in_flight_limit`` for reading one job. Reads that fill it delay each other."""


class Endpoint(Protocol):
    """Runs the operations of a queue: a :class:`Connection`, or the queue of a test mode."""

    def identify(self, root: str) -> object:
        """Returns a value that is equal for all endpoints with the same queue at ``root``."""

    async def call_blocking(self, op: Op, timeout: float | None) -> Any:
        """Runs an operation by blocking the thread. The coroutine never suspends."""

    async def call_async(self, op: Op, timeout: float | None) -> Any:
        """Runs an operation without blocking the event loop."""

    async def submit_blocking(self, op: Op, timeout: float | None) -> Any:
        """Runs a step of a submission like :meth:`call_blocking`. A close waits for it."""

    async def submit_async(self, op: Op, timeout: float | None) -> Any:
        """Runs a step of a submission like :meth:`call_async`. A close waits for it."""

    async def submit_all(self, call: Call, ops: Sequence[Op], timeout: float | None) -> list[Any]:
        """Runs read-only steps together, as ``call`` runs one. Returns each result or error."""


class Connection:
    """Opens a client on first use, and another after a fork or after that client has ended."""

    def __init__(
        self,
        root: str,
        hosts: str | None,
        options: Mapping[str, Any],
        first_op: Callable[[], Op] | None = None,
    ) -> None:
        """``first_op`` creates an operation to start on first use. Its outcome is ignored."""
        self._root, self._first_op = root, first_op
        self.max_request_bytes: int | None = options.get("max_request_bytes")
        self._options = _checked(options) | {"hosts": hosts or ""}
        share = (options.get("in_flight_limit") or IN_FLIGHT_LIMIT) // _REQUESTS_PER_READ
        self.read_window: int = max(1, min(share, _MAX_READ_WINDOW))
        """The number of jobs that one call may read at once."""
        self.test_hosts: str | None = None
        """The address of a test's server. It replaces the hosts and the client options."""
        self._memberships: dict[_SessionKey, Membership] = {}
        # For each submission that is under way, its process and the thread that it blocks, if any.
        self._submissions: dict[object, tuple[int, int | None]] = {}

    @property
    def redirection(self) -> Redirection | None:
        """The running test whose server replaces that of the environment, if there is one."""
        return None if self.test_hosts or self._options["hosts"] else current_redirection()

    def open(self) -> Client:
        """Returns a new client, which the caller must close."""
        return self._open(self.redirection)

    def _open(self, redirection: Redirection | None) -> Client:
        if self.test_hosts is not None:
            return Client(self.test_hosts, renew_session=True)
        options, variables = self._settings(redirection)
        client = Client.__new__(Client)
        client._open(options | {"renew_session": True}, variables, is_app=True)
        return client

    def _settings(
        self, redirection: Redirection | None
    ) -> tuple[dict[str, Any], Mapping[str, str]]:
        """Returns the options of a client, and the variables that complete them."""
        if redirection is None:
            return self._options, os.environ
        return redirection.apply(self._options), {}

    def describe(self, redirection: Redirection | None = None) -> dict[str, Any]:
        """Returns the servers and the client options, in the form that ``pinfold work`` reads."""
        return dict(json.loads(describe_options(*self._settings(redirection))))

    def identify(self, root: str) -> str:
        """Returns a text that is equal for all connections with the same queue at ``root``."""
        options, variables = self._settings(self.redirection)
        hosts = self.test_hosts or options["hosts"] or variables.get("PINFOLD_HOSTS")
        return queue_identity(hosts or "", root)

    def client(self) -> Client:
        """Returns this process's client. Does not wait for the connection."""
        return self.client_for(self.redirection)

    def client_for(self, redirection: Redirection | None) -> Client:
        """Returns this process's client for a value of :attr:`redirection`."""
        key = os.getpid(), redirection
        membership = self._memberships.get(key)
        if membership is None or membership.has_ended:
            settings = self.test_hosts or json.dumps(self.describe(redirection), sort_keys=True)
            membership = Membership((self._root, settings), partial(self._open, redirection))
            self._memberships[key] = membership
            if redirection is not None:
                redirection.cleanup.callback(self._leave, key)
            if self._first_op is not None:
                client: Any = membership.client
                # An interpreter that is exiting cannot start the thread that takes the outcome.
                with suppress(RuntimeError):
                    client._dispatcher.submit(self._first_op(), lambda *_: None)
        return membership.client

    def close(self) -> None:
        """Waits for the submissions that are under way, and then leaves this process's sessions."""
        keys = [key for key in self._memberships.copy() if key[0] == os.getpid()]
        # Later calls join again, so a session outlives this call if they need it.
        memberships = [it for key in keys if (it := self._memberships.pop(key, None))]
        try:
            if memberships:
                self.wait_for_submissions()
        finally:
            for membership in memberships:
                membership.leave()

    def _leave(self, key: _SessionKey) -> None:
        if (membership := self._memberships.pop(key, None)) is not None:
            membership.leave()

    def wait_for_submissions(self) -> None:
        """Waits, for a limited time, until the submissions that are under way have a response."""
        process, deadline = os.getpid(), time.monotonic() + _CLOSE_SECONDS
        for token, (owner, thread) in self._submissions.copy().items():
            # A signal handler cannot wait for the call that it has interrupted.
            if owner != process or thread == threading.get_ident():
                continue
            # Polling takes no lock, which a signal handler or a forked process could find held.
            while token in self._submissions and time.monotonic() < deadline:
                time.sleep(_POLL_SECONDS)

    async def call_blocking(self, op: Op, timeout: float | None) -> Any:
        """Runs an operation by blocking the thread. The coroutine never suspends."""
        return self.client()._submit(op, timeout=timeout)

    async def call_async(self, op: Op, timeout: float | None) -> Any:
        """Runs an operation without blocking the event loop."""
        return await call_async(self.client(), op, timeout)

    async def submit_blocking(self, op: Op, timeout: float | None) -> Any:
        """Runs a step of a submission like :meth:`call_blocking`. A close waits for it."""
        token = object()
        try:
            self._submissions[token] = os.getpid(), threading.get_ident()
            return self.client()._submit(op, timeout=timeout)
        finally:
            self._submissions.pop(token, None)

    async def submit_async(self, op: Op, timeout: float | None) -> Any:
        """Runs a step of a submission like :meth:`call_async`. A close waits for it."""
        token = object()
        end = partial(self._submissions.pop, token, None)
        try:
            self._submissions[token] = os.getpid(), None
            return await call_async(self.client(), op, timeout, end)
        finally:
            end()

    async def submit_all(self, call: Call, ops: Sequence[Op], timeout: float | None) -> list[Any]:
        """Runs read-only steps together, as ``call`` runs one. Returns each result or error."""
        if call == self.submit_async:
            return await asyncio.gather(*(call(op, timeout) for op in ops), return_exceptions=True)
        token, time_left = object(), countdown(timeout)
        results: list[Any] = []
        try:
            self._submissions[token] = os.getpid(), threading.get_ident()
            with Pipeline(self.client()) as pipeline:
                submit = pipeline._submit  # type: ignore[attr-defined, unused-ignore]
                answers = [submit(op) for op in ops]
            for answer in answers:
                try:
                    results.append(answer.result(time_left()))
                except Error as error:
                    results.append(error)
            return results
        finally:
            self._submissions.pop(token, None)


def _checked(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options that are set. Raises :class:`TypeError` if one has the wrong type."""
    if unknown := options.keys() - ClientOptions.__optional_keys__:
        own = ["hosts", "keep_results", "keep_failed", "max_results", "max_receipts", "abilities"]
        own += ["max_waiting", "submit_timeout", "serializer", "task_defaults"]
        raise unknown_option("App", min(unknown), [*own, *ClientOptions.__annotations__])
    given = {name: value for name, value in options.items() if value is not None}
    # Every process opens a client, so an iterator would be empty for the second one.
    given |= {name: list(given[name]) for name in given.keys() & {"auth", "default_acl"}}
    describe_options(given, {})
    return given


class _Replies:
    """Carries replies from a client's thread to an event loop.

    Waking the loop takes a system call and a switch of threads, so the replies that arrive before
    the loop has responded share one wake-up.
    """

    _current = threading.local()

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._waiting: deque[tuple[_Reply, bool, Any]] = deque()
        self._is_woken = False
        self.awaited: set[_Reply] = set()
        """The replies for which a coroutine of the loop is waiting."""

    @classmethod
    def of(cls, loop: asyncio.AbstractEventLoop) -> _Replies:
        """Returns the instance for the loop that runs on this thread."""
        replies: _Replies | None = getattr(cls._current, "replies", None)
        if replies is None or replies._loop is not loop:
            replies = cls._current.replies = cls(loop)
        return replies

    def deliver(self, reply: _Reply, succeeded: bool, value: Any) -> None:
        """Resolves ``reply`` in the loop. Any thread may call this method."""
        self._waiting.append((reply, succeeded, value))
        if not self._is_woken:
            self._is_woken = True
            # The call fails if the event loop has been closed.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._resolve)

    def _resolve(self) -> None:
        # Clear the flag first, so that a reply that arrives during the loop is never left behind.
        self._is_woken = False
        while self._waiting:
            reply, succeeded, value = self._waiting.popleft()
            if not reply.done():
                reply.set_result((succeeded, value))


async def call_async(
    client: Any, op: Op, timeout: float | None, on_reply: Callable[[], object] | None = None
) -> Any:
    """Runs an operation of a recipe on a synchronous client, from any event loop.

    ``on_reply`` is called on the client's thread, and so even if the event loop is blocked.
    """
    limit, loop = seconds(timeout), asyncio.get_running_loop()
    reply: _Reply = loop.create_future()
    replies = _Replies.of(loop)

    def receive(succeeded: bool, value: Any) -> None:
        replies.deliver(reply, succeeded, value)
        if on_reply is not None:
            on_reply()

    ticket = client._dispatcher.submit(op, receive)
    # A cancelled operation completes at once, and its error says whether it may have been applied.
    timer = None if limit is None else loop.call_later(limit, client._native.cancel, ticket)
    try:
        replies.awaited.add(reply)
        wake_loop_while(replies.awaited)
        succeeded, value = await reply
    except asyncio.CancelledError:
        client._native.cancel(ticket)
        raise
    finally:
        replies.awaited.discard(reply)
        if timer is not None:
            timer.cancel()
    if succeeded:
        return value
    if timer is not None and isinstance(value, CancelledError):
        raise CallTimeoutError(LATE, outcome=value.outcome)
    raise value


def within(call: Call, timeout: Duration | None) -> TimedCall:
    """Returns a form of ``call`` whose operations must all end within ``timeout``."""
    time_left = countdown(timeout)
    return lambda op: call(op, time_left())


def countdown(timeout: Duration | None) -> Callable[[], float | None]:
    """Returns a function that returns how many seconds of ``timeout`` are left."""
    if (limit := seconds(to_seconds(timeout))) is None:
        return lambda: None
    deadline = time.monotonic() + limit
    return lambda: max(0.0, deadline - time.monotonic())


async def in_any_session(call: TimedCall, op: Op) -> Any:
    """Runs an idempotent operation, and repeats it in the new session if the session expires."""
    with suppress(SessionExpiredError):
        return await call(op)
    return await call(op)


def complete(coroutine: Coroutine[Any, Any, T]) -> T:
    """Returns the result of a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise AssertionError("a blocking call was suspended")
