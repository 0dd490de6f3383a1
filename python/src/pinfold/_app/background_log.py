"""Logs for threads that must not wait, because a job's handler may hold a log handler's lock."""

from __future__ import annotations

import atexit
import os
import time
from _thread import start_new_thread
from collections.abc import Callable

_EXIT_SECONDS = 2.0
"""How long unfinished records can delay the end of a worker process."""
_POLL_SECONDS = 0.01

_unfinished: set[Callable[[], object]] = set()


def log_in_background(log: Callable[[], object]) -> None:
    """Calls ``log`` on a new thread."""

    def run() -> None:
        try:
            log()
        finally:
            _unfinished.discard(log)

    _unfinished.add(log)
    start_new_thread(run, ())


def finish_logging_at_exit() -> None:
    """Makes the process wait briefly for :func:`log_in_background`, whose threads end with it.

    Call this before the application is imported. The wait then takes no time from its lifespans and
    exit handlers, and still precedes the shutdown of :mod:`logging`.
    """
    # The application may replace these functions later, as gevent and a test's fake clock do.
    now, sleep = time.monotonic, time.sleep

    def wait() -> None:
        deadline = now() + _EXIT_SECONDS
        while _unfinished and now() < deadline:
            sleep(_POLL_SECONDS)

    atexit.register(wait)
    # A forked process does not have those threads.
    os.register_at_fork(after_in_child=_unfinished.clear)
