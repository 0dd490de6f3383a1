"""Lets the applications of a process share a session if their settings are equal.

A development server or a notebook creates the same application again after each edit, and never
closes the previous one. With a session each, they would soon reach the servers' connection limit.
"""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable, Hashable

from .._vocabulary import SessionState
from ..client import Client

_FINAL_STATES = (SessionState.AUTH_FAILED, SessionState.CLOSED)


class _Session:
    """A client that ends with the last reference to this object."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.members: weakref.WeakSet[Membership] = weakref.WeakSet()
        # The garbage collector must not wait, so it only starts the close.
        finalizer = weakref.finalize(self, client._native.close)
        # At exit, the client module closes the client, after the handlers that still need it.
        finalizer.atexit = False


# A forked process cannot use its parent's clients, and could inherit a lock in the locked state.
_sessions: weakref.WeakValueDictionary[tuple[int, Hashable], _Session]
_sessions = weakref.WeakValueDictionary()
_locks: dict[int, threading.RLock] = {}


class Membership:
    """One application's share in a session."""

    def __init__(self, settings: Hashable, open_client: Callable[[], Client]) -> None:
        """Joins the session that has these ``settings``, or else opens one."""
        process = os.getpid()
        self._key, self._lock = (process, settings), _locks.setdefault(process, threading.RLock())
        with self._lock:
            session = _sessions.get(self._key)
            if session is None or session.client.state in _FINAL_STATES:
                session = _sessions[self._key] = _Session(open_client())
            session.members.add(self)
        self._session, self.client = session, session.client

    @property
    def has_ended(self) -> bool:
        """Whether the client can no longer be used."""
        return self.client.state in _FINAL_STATES

    def leave(self) -> None:
        """Closes the client, unless another application uses it."""
        with self._lock:
            self._session.members.discard(self)
            if self._session.members:
                return
            if _sessions.get(self._key) is self._session:
                del _sessions[self._key]
        self.client.close()
