"""Keeps a closed standard output or error from failing the jobs of a worker process."""

from __future__ import annotations

import errno
import io
import sys
from functools import partial

from .._native import discard_output, watch_outputs


def tolerate_closed_output() -> None:
    """Discards each stream once its reader has exited or its terminal has closed."""
    for stream in (sys.stdout, sys.stderr):
        buffer = getattr(stream, "buffer", None)
        # With PYTHONUNBUFFERED, the buffer is the file itself.
        file = getattr(buffer, "raw", buffer)
        if isinstance(file, io.FileIO) and file.fileno() in (1, 2):
            # Every layer writes through this method, so no object has to be replaced.
            vars(file)["write"] = partial(_write, file)
    watch_outputs()


def _write(file: io.FileIO, data: bytes | memoryview) -> int | None:
    try:
        return io.FileIO.write(file, data)
    except OSError as error:
        if error.errno not in (errno.EPIPE, errno.EIO):
            raise
        discard_output(file.fileno())
        return memoryview(data).nbytes
