"""Durations, which are given as a number of seconds or a ``timedelta``."""

from __future__ import annotations

import math
from datetime import timedelta

Duration = float | timedelta

_MAX_SECONDS = timedelta.max.total_seconds()


def to_seconds(duration: Duration | None) -> float | None:
    """Converts a ``timedelta`` to seconds. Any other value is returned unchecked."""
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def to_milliseconds(name: str, duration: Duration) -> int:
    """Converts a duration to milliseconds, rounding up. ``name`` identifies it in errors."""
    seconds = to_seconds(duration)
    if not isinstance(seconds, (int, float)) or isinstance(seconds, bool):
        kind = type(duration).__name__
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {kind}")
    if not 0 <= seconds <= _MAX_SECONDS:
        raise ValueError(f"{name} is {seconds} seconds, but must be finite and not negative")
    # Round away the error of binary fractions first, or 4.03 seconds would become 4,031 ms.
    return math.ceil(round(seconds * 1000, 6))
