"""Validation and conversion of ``timeout`` arguments, which are given in seconds."""

from __future__ import annotations

import math
import threading

from .._vocabulary import SessionState

TRIES = 20
"""The number of server round trips allowed for an operation with a timeout of 0.

Such an operation makes a single attempt and does not wait for other clients, but even one attempt
takes several consecutive requests.
"""
BACKLOG_TRIES = 200
"""The number of round trips allowed for a claim with a timeout of 0 while tasks are waiting.

Before it chooses a task, a claim reads up to about 1,000 of them, 64 in each round trip.
"""
LATE = "the call timed out"
"""The error message for a call that timed out."""
SERVED = (SessionState.CONNECTED, SessionState.READ_ONLY)
"""The session states in which the client is connected to a server."""


def seconds(timeout: float | None) -> float | None:
    """Normalizes a timeout for use with the standard library's wait functions.

    A negative timeout becomes 0. The wait then does not block, but still returns a result that has
    already arrived. A timeout of ``threading.TIMEOUT_MAX`` or more becomes ``None``, which means no
    limit.
    """
    if timeout is None:
        return None
    try:
        is_number = not math.isnan(timeout)
    except TypeError:
        kind = type(timeout).__name__
        raise TypeError(f"timeout must be a number of seconds or None, not {kind}") from None
    if not is_number:
        raise ValueError("timeout is nan: pass a number of seconds, or None to wait indefinitely")
    return None if timeout >= threading.TIMEOUT_MAX else max(0.0, timeout)


def milliseconds(timeout: float | None) -> int:
    """Converts a timeout in seconds to milliseconds, rounding up. Returns -1 for no limit."""
    limit = seconds(timeout)
    return -1 if limit is None else math.ceil(limit * 1000)
