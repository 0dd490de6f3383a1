"""Keeps the application from forking while one of Pinfold's threads runs a statement.

The child would inherit the locks of the database library without the thread that releases them.
With SQLite, it could never write to that database.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

_PATIENCE_SECONDS = 1.0
"""How long a fork waits. The statement may itself be waiting for the thread that forks."""
_POLL_SECONDS = 0.001

# The threads in each state. Polling takes no lock, which the child could find held.
_running: set[int] = set()
_forking: set[int] = set()


@contextmanager
def delaying_forks() -> Iterator[None]:
    """Runs the block between forks."""
    thread = threading.get_ident()
    try:
        _running.add(thread)
        while _forking:
            _running.discard(thread)
            time.sleep(_POLL_SECONDS)
            _running.add(thread)
        yield
    finally:
        _running.discard(thread)


def _before_fork() -> None:
    thread, deadline = threading.get_ident(), time.monotonic() + _PATIENCE_SECONDS
    _forking.add(thread)
    while _running - {thread} and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)


def _reset() -> None:
    _running.clear()
    _forking.clear()


os.register_at_fork(
    before=_before_fork,
    after_in_parent=lambda: _forking.discard(threading.get_ident()),
    after_in_child=_reset,
)
