"""Keeps the threads of an application from delaying the exit handlers of a worker process."""

from __future__ import annotations

import _thread
import atexit
import os
import threading
import time
from collections.abc import Callable

_THREAD_SECONDS = 2.0
"""How long the application's threads can delay its exit handlers."""


def prepare_exit(flush: Callable[[], None]) -> Callable[[bool], None]:
    """Returns a function to call just before the main thread leaves the interpreter.

    Python runs exit handlers only after all non-daemon threads have ended, which may be never. If
    that takes too long, another thread runs the handlers, calls ``flush`` and ends the process.
    The returned function's argument is whether to wait for the threads at all.
    """
    # The application may replace these functions later, as gevent does.
    start_thread, sleep, exiting = _thread.start_new_thread, time.sleep, threading.RLock()

    def exit_despite_threads(delay: float) -> None:
        sleep(delay)
        if exiting.acquire(blocking=False):
            atexit._run_exitfuncs()
            flush()
            os._exit(0)

    def begin_exit(awaits_threads: bool) -> None:
        # The last handler runs first, so only one thread gets to the application's handlers.
        atexit.register(exiting.acquire)
        start_thread(exit_despite_threads, (_THREAD_SECONDS if awaits_threads else 0,))

    return begin_exit
