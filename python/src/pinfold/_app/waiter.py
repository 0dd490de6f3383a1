"""Lets a handler wait on a thread or a greenlet until another thread wakes it."""

from __future__ import annotations

import threading
from collections.abc import Callable

from .._client.patching import threads_are_greenlets, threadsafe_setter
from .._stream import Stream


def new_waiter() -> tuple[Callable[[float | None], object], Callable[[], None]]:
    """Returns a function that waits with a timeout, and a function that ends that wait."""
    if threads_are_greenlets():
        # Unlike gevent's queue, an event also wakes a thread of gevent's pool.
        event = threading.Event()

        def wait(limit: float | None) -> object:
            # Without a timeout, such a thread would get `LoopExit`.
            return event.wait(threading.TIMEOUT_MAX if limit is None else limit)

        return wait, threadsafe_setter(event)
    stream: Stream[None] = Stream()
    return stream.next, stream.end
