"""The bound on the events that wait in an iterator."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from .._vocabulary import NoWatcherError, WatchEvent

_OVERFLOW_ZXID = -2
"""The zxid of the last event of a watch that the native client removed at the limit."""


class Backlog:
    """Counts the unread events of one iterator against ``unread_event_limit``."""

    def __init__(self, limit: int, on_overflow: Callable[[NoWatcherError], object]) -> None:
        self._limit = limit
        self._on_overflow = on_overflow
        # The weights of the events that were read since the last call of `admit`. Readers take no
        # lock, because a signal handler could interrupt them while they hold it.
        self._read: deque[int] = deque()
        self._unread = 0
        self._has_overflowed = False

    def admit(self, event: object) -> bool:
        """Counts ``event`` as unread, or returns ``False`` if the iterator must drop it.

        The first event that does not fit calls ``on_overflow``, and no later event is admitted.
        """
        if self._has_overflowed:
            return False
        while self._read:
            self._unread -= self._read.popleft()
        if self._unread < self._limit:
            self._unread += _weight(event)
            return True
        self._has_overflowed = True
        self._on_overflow(_overflow_error(self._limit))
        return False

    def mark_read(self, event: object) -> None:
        """Records that the application has received ``event``."""
        self._read.append(_weight(event))


def removal_error(event: WatchEvent, limit: int) -> NoWatcherError | None:
    """Returns the error that ends a watch after its removal event, if the watch overflowed."""
    return _overflow_error(limit) if event.zxid == _OVERFLOW_ZXID else None


def _overflow_error(limit: int) -> NoWatcherError:
    return NoWatcherError(
        f"later events were dropped, because the unread ones reached unread_event_limit ({limit}); "
        "read faster or raise the limit"
    )


def _weight(event: object) -> int:
    data = getattr(event, "payload", None) or getattr(event, "data", None) or b""
    return 1 + (len(getattr(event, "path", "")) + len(data)) // 1024
