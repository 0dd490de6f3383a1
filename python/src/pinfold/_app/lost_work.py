"""Recognises the work that a ``def`` handler leaves running when its lost job is interrupted.

The interruption ends the handler's wait, but not the thread or the program that it was waiting for.
The supervisor kills a process that reports such work, which cuts its clean-up short. This module
therefore looks for evidence that work is left, instead of proving that none is.

The evidence comes from the names in the standard library's frames, which a new version of Python
can change. tests/app/test_lost_work.py has a handler for each of them.
"""

from __future__ import annotations

import re
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import suppress
from types import FrameType

_JOIN_SECONDS = 0.02
"""How long a thread may take to end after the handler's clean-up has told it to."""
_WORD_SEPARATOR = re.compile(r"[\s;&|]")


class InterruptedWait:
    """What a handler was waiting for, given the innermost frame at its interruption."""

    def __init__(self, frame: FrameType | None) -> None:
        stack = list(_walk_outwards(frame))
        self._was_for_work = any(map(_waits_for_work, stack)) and not any(map(_leaves_none, stack))
        self._future = next(filter(None, map(_awaited_future, stack)), None)

    def has_left_work(self, earlier_threads: list[threading.Thread]) -> bool:
        """Returns ``True`` if work of the handler, which has now returned, may still be running.

        ``earlier_threads`` are those that existed before the handler was called.
        """
        was_cancelled = self._future is not None and self._future.cancelled()
        if self._was_for_work and not was_cancelled:
            return True
        new_threads = set(threading.enumerate()).difference(earlier_threads)
        return any(map(_keeps_working, new_threads))


def _walk_outwards(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _location(frame: FrameType) -> tuple[str, str]:
    """Returns the names of a frame's module and function."""
    return str(frame.f_globals.get("__name__")), frame.f_code.co_name


def _waits_for_work(frame: FrameType) -> bool:
    """Returns ``True`` if a call waits for a pool, a thread, a process or a shell."""
    module, function = _location(frame)
    if module in ("threading", "queue"):
        return function == "join"
    if module == "subprocess":
        return function in ("wait", "communicate") and _is_shell(frame.f_locals.get("self"))
    return module.startswith(("concurrent.futures.", "multiprocessing."))


def _is_shell(program: object) -> bool:
    """Returns ``True`` if a ``Popen`` runs a shell's command line."""
    # `Popen` does not keep its argument `shell`. Without a shell, a string names one program.
    command = getattr(program, "args", None)
    return isinstance(command, str) and _WORD_SEPARATOR.search(command) is not None


def _leaves_none(frame: FrameType) -> bool:
    """Returns ``True`` for a call that leaves no work, whatever its inner calls wait for.

    ``subprocess.run`` kills its program, and the supervisor kills that program's children, unless
    they are in another session. The ``get`` of a ``multiprocessing`` queue starts no work.
    """
    location = _location(frame)
    if location in (("subprocess", "run"), ("subprocess", "call")):
        options = frame.f_locals.get("kwargs", {})
        return not (options.get("start_new_session") or options.get("preexec_fn"))
    if location == ("multiprocessing.managers", "_callmethod"):
        return frame.f_locals.get("methodname") == "get"
    return location == ("multiprocessing.queues", "get")


def _awaited_future(frame: FrameType) -> Future[object] | None:
    """Returns the future whose method a frame executes, if any."""
    module, _ = _location(frame)
    receiver = frame.f_locals.get("self") if module.startswith("concurrent.futures.") else None
    return receiver if isinstance(receiver, Future) else None


def _keeps_working(thread: threading.Thread) -> bool:
    """Returns ``False`` for a daemon, a pool's idle thread, and a thread that is about to end."""
    frame = sys._current_frames().get(thread.ident or 0)
    if thread.daemon or frame is None:
        return False

    is_idle_in_pool = _location(frame) == ("concurrent.futures.thread", "_worker")
    manages_pool = type(thread).__module__ == "concurrent.futures.process"
    if is_idle_in_pool or manages_pool:
        return False

    # The call fails if the interruption has hit the thread's start.
    with suppress(RuntimeError):
        thread.join(_JOIN_SECONDS)
    return thread.is_alive()
