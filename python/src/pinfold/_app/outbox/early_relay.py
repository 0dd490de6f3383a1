"""Relays the rows that this process has written, without waiting for a worker to find them.

A thread reads the rows back through a connection of its own, so it sees only those that have
committed. A library's report of a commit would not prove that: the application may have rolled back
a savepoint in plain SQL, and PostgreSQL answers the commit of a failed transaction with a rollback.

This is only a shortcut. Whatever it drops or fails to do is left to the workers.
"""

from __future__ import annotations

import atexit
import os
import threading
import time
from contextlib import closing, suppress
from typing import TYPE_CHECKING, NamedTuple
from weakref import WeakSet

from ..._client.environment import Redirection
from ..._client.log import LOG
from ..._dispatcher import logger
from .link import Link
from .relay import Relay

if TYPE_CHECKING:
    from .outbox import Outbox

_MAX_ROWS = 500
"""The number of rows that can wait, which is also the most that the core takes at once."""
_FIRST_LOOK_SECONDS = 0.002
"""The delay before the first look for a row that may not have committed. Later delays double."""
_PATIENCE_SECONDS = 2.0
"""The longest wait for a commit, for the servers, for another row, and for the thread to end."""


class _Row(NamedTuple):
    id: str
    has_committed: bool
    added_at: float
    due_at: float
    redirection: Redirection | None


class EarlyRelay:
    """The thread of one outbox in one process. It ends with its connection when it is idle."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox, self._process = outbox, os.getpid()
        self._changed = threading.Condition()
        self._rows: list[_Row] = []
        self._thread: threading.Thread | None = None
        self._is_closed = False
        _instances.add(self)

    def add(self, id: str, has_committed: bool) -> None:
        """Has a row relayed if it commits soon. Never waits for I/O, and never raises."""
        now = time.monotonic()
        due_at = now if has_committed else now + _FIRST_LOOK_SECONDS
        row = _Row(id, has_committed, now, due_at, self._outbox._app._connection.redirection)
        if os.getpid() != self._process:
            return
        with self._changed:
            if self._is_closed or len(self._rows) >= _MAX_ROWS:
                return
            self._rows.append(row)
            self._changed.notify()
            if self._thread is None:
                thread = threading.Thread(target=self._run, name="pinfold-outbox", daemon=True)
                # The process may be at its limit of threads, or exiting.
                with suppress(RuntimeError):
                    # A client needs this thread too, and could not start it during an exit.
                    LOG.start()
                    thread.start()
                    self._thread = thread

    def close(self) -> None:
        """Looks for the remaining rows once more, for a limited time."""
        if os.getpid() != self._process:
            return
        with self._changed:
            self._is_closed, thread = True, self._thread
            self._changed.notify()
        if thread is not None:
            thread.join(_PATIENCE_SECONDS)
        with self._changed:
            self._rows.clear()

    def _run(self) -> None:
        with closing(Link(self._outbox)) as link:
            while rows := self._take():
                try:
                    self._relay(link, rows)
                except Exception as error:
                    logger.debug("leaving %d outbox rows to the workers: %s", len(rows), error)

    def _take(self) -> list[_Row]:
        """Waits until a row is due, and returns all rows. An empty list ends the thread."""
        idle_until = time.monotonic() + _PATIENCE_SECONDS
        with self._changed:
            while not self._is_closed:
                due_at = min((row.due_at for row in self._rows), default=idle_until)
                if (delay := due_at - time.monotonic()) <= 0 or not self._changed.wait(delay):
                    break
            rows, self._rows = self._rows, []
            if not rows:
                self._thread = None
            return rows

    def _relay(self, link: Link, rows: list[_Row]) -> None:
        connection = self._outbox._app._connection
        redirection = connection.redirection
        # A test's row must not reach the real servers after the test, nor the reverse.
        rows = [row for row in rows if row.redirection is redirection]
        if not rows or self._outbox._database.is_in_memory:
            return
        # A look that began before the close may have preceded the commit, so it is not the last.
        client, is_last_look = connection.client_for(redirection), self._is_closed
        ids = {row.id for row in rows if row.has_committed}
        if unknown := [row.id for row in rows if not row.has_committed]:
            ids |= {found[0] for found in link.execute(lambda table: table.find_statement(unknown))}
            if not is_last_look:
                self._look_again([row for row in rows if row.id not in ids])
        if ids:
            with closing(Relay(client, self._outbox, list(ids))) as relay:
                relay.run(link, _PATIENCE_SECONDS)

    def _look_again(self, rows: list[_Row]) -> None:
        now = time.monotonic()
        recent = [row for row in rows if now - row.added_at < _PATIENCE_SECONDS]
        with self._changed:
            self._rows += [row._replace(due_at=2 * now - row.added_at) for row in recent]
            del self._rows[_MAX_ROWS:]


_instances: WeakSet[EarlyRelay] = WeakSet()


@atexit.register
def _close_all() -> None:
    """Lets a script's last rows through. This runs before the exit handler that closes clients."""
    for relay in tuple(_instances):
        relay.close()
