"""How the ``run`` of an election or a partitioner checks its arguments and stops on signals."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from .given import check_function
from .tasks.signals import on_signal

_SIGNAL_WINDOW_SECONDS = 1.0
"""How long further signals count as the first. A parent process may forward a signal that the whole
process group has received."""


def check_run(client: Any, work: object, stop_on_signals: bool) -> None:
    """Raises an error if ``run`` cannot use these arguments on the calling thread."""
    check_function(client, "work", work)
    if stop_on_signals and threading.current_thread() is not threading.main_thread():
        raise ValueError(
            "stop_on_signals only works on the main thread; "
            "call run() there, or call stop() from your own signal handler"
        )


def stopping_on_signals(stop: Callable[[], None], is_enabled: bool) -> AbstractContextManager[None]:
    """Calls ``stop`` at the first signal. A later one interrupts work that does not return."""
    first_signal_at: float | None = None

    def listener() -> None:
        nonlocal first_signal_at
        if first_signal_at is None:
            first_signal_at = time.monotonic()
            stop()
        elif time.monotonic() - first_signal_at >= _SIGNAL_WINDOW_SECONDS:
            raise KeyboardInterrupt

    return on_signal(listener, forwards=True) if is_enabled else nullcontext()
