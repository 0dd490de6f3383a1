"""Delivers losses while a callback of the synchronous client waits for a call.

A network partition blocks such a call for longer than the session lasts, and the same partition
loses the client's locks. Their holders must not wait for the callback. The losses are delivered on
a second thread, because the callback may hold a mutex that an ``on_lost`` function needs.
"""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable

from .._router import Router
from .limit import seconds

_CHECK_SECONDS = 0.02
"""How often a waiting callback checks for losses."""
_PAUSE_SECONDS = 0.1
"""How long a waiting callback pauses for the second thread, so that the two rarely overlap."""

_threads: dict[int, CallbackThread] = {}
os.register_at_fork(after_in_child=_threads.clear)


class CallbackThread:
    """The state of a thread that runs a client's callbacks through ``call``."""

    def __init__(self, router: Router, call: Callable[[Callable[[], None]], object]) -> None:
        self.router, self._call = router, call
        self._substitute: threading.Thread | None = None

    def run(self, serve: Callable[[CallbackThread], None]) -> None:
        """Calls ``serve``, with this object registered for the calling thread."""
        ident = threading.get_ident()
        try:
            # If a callback closes another client, the thread stays registered for its own.
            _threads.setdefault(ident, self)
            serve(self)
        finally:
            if _threads.get(ident) is self:
                del _threads[ident]

    def delegate_losses(self) -> None:
        """Starts a second thread if losses are waiting, unless that thread is already running."""
        if (self._substitute and self._substitute.is_alive()) or not self.router.collect_losses():
            return
        # An `on_lost` function can wait for a call too.
        run, serve = CallbackThread(self.router, self._call).run, CallbackThread.report_losses
        thread = threading.Thread(target=run, args=(serve,), name="pinfold-loss", daemon=True)
        try:
            thread.start()
        except RuntimeError:
            # The process has reached its limit of threads, or is exiting.
            self.router.report_losses(self._call)
        else:
            self._substitute = thread
            thread.join(_PAUSE_SECONDS)

    def report_losses(self) -> None:
        """Delivers the waiting losses on this thread."""
        self.router.report_losses(self._call_and_join)

    def _call_and_join(self, callback: Callable[[], None]) -> None:
        self._call(callback)
        self.join_substitute()

    def join_substitute(self) -> None:
        """Waits for the second thread, so that the next callback runs alone."""
        if self._substitute is not None:
            self._substitute.join()
            self._substitute = None


def current_callback_thread() -> CallbackThread | None:
    """Returns the state of the calling thread, if it runs the callbacks of any client."""
    return _threads.get(threading.get_ident())


def wait_in_callback(wait: Callable[[float], object], timeout: float | None) -> float | None:
    """Repeats ``wait`` until it succeeds or ``timeout`` seconds pass, and delivers any losses.

    Returns the timeout for the caller's own wait. Outside a callback, this function does not wait.
    """
    if (thread := current_callback_thread()) is None:
        return timeout
    limit = seconds(timeout)
    deadline = math.inf if limit is None else time.monotonic() + limit
    while (left := deadline - time.monotonic()) > 0:
        thread.delegate_losses()
        if wait(min(left, _CHECK_SECONDS)):
            break
    return 0
