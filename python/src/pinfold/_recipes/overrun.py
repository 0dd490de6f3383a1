"""Reports work that continues after its lock or leadership was lost."""

from __future__ import annotations

import asyncio
import math
import threading
import time
from contextlib import suppress

from .._dispatcher import logger

OVERRUN_SECONDS = 5.0
"""How long work may continue after a loss before an error is logged."""


class OverrunAlarm:
    """Logs an error if a block is still running :data:`OVERRUN_SECONDS` after its loss."""

    def __init__(self) -> None:
        self._depth = 0
        self._loss: str | None = None
        self._lost_at = math.inf
        self._timer: threading.Timer | asyncio.TimerHandle | None = None

    def enter(self) -> None:
        """Records that a block has started."""
        self._depth += 1
        self._start_timer()

    def exit(self) -> None:
        """Records that a block has ended."""
        self._depth -= 1
        if self._depth == 0 and self._timer is not None:
            self._timer.cancel()

    def lose(self, loss: str) -> None:
        """Records the loss, which ``loss`` describes."""
        self._loss = self._loss or loss
        self._lost_at = min(self._lost_at, time.monotonic())
        self._start_timer()

    def release(self) -> None:
        """Reports a late release, which is the only sign of work in a ``try`` block."""
        seconds = time.monotonic() - self._lost_at
        if self._timer is None and seconds >= OVERRUN_SECONDS:
            message = "released %d s after %s; any work in that time was unprotected"
            logger.error(message, seconds, self._loss)

    def _start_timer(self) -> None:
        if self._depth <= 0 or self._loss is None or self._timer is not None:
            return
        if (loop := asyncio._get_running_loop()) is not None:
            self._timer = loop.call_later(OVERRUN_SECONDS, self._report)
            return
        self._timer = threading.Timer(OVERRUN_SECONDS, self._report)
        self._timer.daemon = True
        # A process that is exiting cannot start a thread.
        with suppress(RuntimeError):
            self._timer.start()

    def _report(self) -> None:
        if self._depth > 0:
            message = "work is still running %g s after %s; another process may hold it now"
            logger.error(message, OVERRUN_SECONDS, self._loss)
