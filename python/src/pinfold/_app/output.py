"""Keeps a closed standard output or error from failing the jobs of a worker process."""

from __future__ import annotations

import errno
import io
import sys
from collections.abc import Callable
from functools import partial

from .._native import discard_output, watch_outputs


def tolerate_closed_output() -> None:
    """Discards each stream once its reader has exited or its terminal has closed."""
    for stream in (sys.stdout, sys.stderr):
        buffer = getattr(stream, "buffer", None)
        # With PYTHONUNBUFFERED, the buffer is the file itself.
        file = getattr(buffer, "raw", buffer)
        if isinstance(file, io.FileIO) and file.fileno() in (1, 2):
            # A wrapper below the buffer would run finalizers and signal handlers under its lock.
            for name in ("write", "flush"):
                vars(buffer)[name] = partial(_call, getattr(buffer, name), file.fileno())
    watch_outputs()


def _call(method: Callable[..., object], descriptor: int, *arguments: object) -> object:
    try:
        return method(*arguments)
    except OSError as error:
        if error.errno not in (errno.EPIPE, errno.EIO):
            raise
    discard_output(descriptor)
    return method(*arguments)
