"""How a synchronous client waits: for its answers, and on a thread that calls its callbacks."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from . import _native
from ._client.limit import BACKLOG_TRIES, LATE, SERVED, TRIES, seconds
from ._router import Router
from ._vocabulary import CallTimeoutError, Outcome, WouldDeadlockError
from .errors import Error

logger = logging.getLogger("pinfold")

Abandon = Callable[[Any], object] | None

_BATCH = 256
_SIGNALS = 0.1


class Dispatcher:
    """Drains the inbox of one client, on a thread that is started by the first need and ended by
    the last item. Answers do not pass the inbox: they are waited for in the native module."""

    def __init__(self, native: _native.Client) -> None:
        self._native = native
        self._process = os.getpid()
        self.router = Router(self._call, self._unawaited)
        self._starting = threading.Lock()
        self._thread: threading.Thread | None = None
        self._receivers: dict[int, Callable[[bool, Any], object]] = {}

    def connect(self, timeout: float | None) -> None:
        """Waits for the first connection."""
        if not self._native.wait_connected(timeout):
            raise CallTimeoutError(LATE, outcome=Outcome.NOT_APPLIED.value)

    def begin(self, ticket: int, op: _native.Op, abandon: Abandon = None) -> _native.Call:
        """Submits an operation as one of many, whose answer is asked for later. ``abandon`` gives
        back what it won for somebody who has gone; the native module does so by itself."""
        return self._native.begin(ticket, op)

    def call(
        self,
        op: _native.Op,
        ticket: int = 0,
        timeout: float | None = None,
        abandon: Abandon = None,
        backlog: str | None = None,
    ) -> Any:
        """Submits an operation and waits for its answer."""
        if timeout is not None and seconds(timeout) == 0:
            return self._try(self.begin(ticket or self._native.reserve(), op, abandon), backlog)
        return self._wait(ticket, op, timeout, abandon)

    def submit(self, op: _native.Op, receive: Callable[[bool, Any], object]) -> int:
        """Submits an operation without waiting, and returns its ticket.

        The dispatcher's thread calls ``receive`` with ``True`` and the result, or with ``False``
        and the error.
        """
        self.start()
        ticket = self._native.reserve()
        self._receivers[ticket] = receive
        try:
            self._native.submit_as(ticket, op)
        except BaseException:
            del self._receivers[ticket]
            raise
        self._native.end_turn()
        return ticket

    def _wait(self, ticket: int, op: _native.Op, timeout: float | None, _: Abandon) -> Any:
        if ticket == 0:
            return self._native.call(op, timeout)
        return self._native.call_as(ticket, op, timeout)

    def _try(self, call: _native.Call, backlog: str | None) -> Any:
        """Lets an operation go on for as long as the servers take to answer a few times."""
        self._native.end_turn()
        left = TRIES
        while left > 0 and not call.is_ready() and self._native.state() in SERVED:
            path, backlog, left = backlog, None, left - 1
            # What went wrong is told by the operation itself.
            with suppress(Error):
                stat = self.call(_native.Op.exists(path or "/", False))
                if path and stat and stat.num_children:
                    left = BACKLOG_TRIES
        return call.answer(0)

    def start(self) -> None:
        """Starts the thread, unless it runs."""
        if self._thread is not None:
            return
        with self._starting:
            if self._thread is None:
                # A daemon: a forgotten client must not keep the program from ending. The exit
                # handler of the client module ends it before the interpreter goes.
                # Known before it runs: its first callback may ask whether it is in one.
                self._thread = threading.Thread(target=self._drain, name="pinfold", daemon=True)
                try:
                    self._thread.start()
                except BaseException:
                    self._thread = None
                    raise

    def finish(self) -> None:
        """Waits for the last item, after the native client was told to close. In a callback it
        returns at once, since the last item comes after the callback."""
        if threading.current_thread() is self._thread:
            return
        with self._starting:
            if self._thread is None:
                self._drain_here()
                return
        self._thread.join()

    def guard(self) -> None:
        """Refuses to wait for an event in a callback, which would keep the event from coming."""
        if threading.current_thread() is self._thread:
            raise WouldDeadlockError("waiting for an event inside a callback that delivers events")

    def _drain(self) -> None:
        # `wait` is false when the process has forked: then nothing will come.
        while not self.router.closed and self._native.wait(None):
            self.router.route(self._native.drain(_BATCH))

    def _drain_here(self) -> None:
        # In pieces, so that a signal is seen.
        while not self.router.closed:
            if self._native.wait(_SIGNALS):
                self.router.route(self._native.drain(_BATCH))
            elif os.getpid() != self._process:
                return

    @staticmethod
    def _call(callback: Callable[..., object], *arguments: Any) -> None:
        try:
            callback(*arguments)
        except BaseException:
            # The thread serves other callbacks too, so even SystemExit ends only this one.
            logger.exception("callback %r raised", callback)

    def _unawaited(self, ticket: int, succeeded: bool, value: Any) -> None:
        """Delivers the result of :meth:`submit`. Other results do not pass through the inbox."""
        if (receive := self._receivers.pop(ticket, None)) is not None:
            receive(succeeded, value)
