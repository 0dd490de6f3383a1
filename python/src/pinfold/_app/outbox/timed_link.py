"""Keeps a connection that hangs without closing, as after a failover, from stopping a relay."""

from __future__ import annotations

from _thread import start_new_thread
from contextlib import closing, suppress
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING

from .link import Link, to_error

if TYPE_CHECKING:
    from .outbox import Outbox

_CANCEL_SECONDS = 1.0
"""How long after its time limit a statement is abandoned, if the database has not cancelled it."""
_CLOSE_SECONDS = 2.0
"""How long :meth:`TimedLink.close` waits for the connection to close."""


class TimedLink:
    """Abandons a statement that takes too long. The core repeats it, which is safe.

    DB-API has no way to interrupt a statement, so each connection has a thread that is abandoned
    with it.
    """

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._thread: _LinkThread | None = None

    def answer(self, request: str, limit_ms: int) -> str:
        """Runs a request like :meth:`Link.answer`."""
        try:
            thread = self._thread = self._thread or _LinkThread(self._outbox)
        except RuntimeError as error:
            return to_error(f"cannot start the thread of the connection: {error}")
        thread.requests.put((request, limit_ms))
        with suppress(Empty):
            return thread.answers.get(timeout=limit_ms / 1000 + _CANCEL_SECONDS)
        self.close(wait=False)
        return to_error(f"the database has not answered within {limit_ms / 1000:g} seconds")

    def close(self, *, wait: bool = True) -> None:
        """Closes the connection after its statement. The next request opens another one."""
        thread, self._thread = self._thread, None
        if thread is not None:
            thread.requests.put(None)
            with suppress(Empty):
                thread.answers.get(wait, _CLOSE_SECONDS)


class _LinkThread:
    """Answers each request. After ``None``, it closes its connection and answers a last time."""

    def __init__(self, outbox: Outbox) -> None:
        self.requests: SimpleQueue[tuple[str, int] | None] = SimpleQueue()
        self.answers: SimpleQueue[str] = SimpleQueue()
        # `pinfold work` imports this module before gevent can replace the function and the queue.
        start_new_thread(self._run, (outbox,))

    def _run(self, outbox: Outbox) -> None:
        with closing(Link(outbox)) as link:
            while (request := self.requests.get()) is not None:
                self.answers.put(link.answer(*request))
        self.answers.put("")
