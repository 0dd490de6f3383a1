"""Tests an application without a server. Both modes are also pytest fixtures."""

from __future__ import annotations

from .._app.app import App
from ._eager import EagerQueue
from ._queue import Mode, RecordingQueue, SubmittedJob

__all__ = ["Mode", "SubmittedJob", "eager", "recording"]


def eager(app: App, *, strict: bool = False) -> Mode:
    """Returns a context manager in which each job of ``app`` runs inside its ``submit``.

    The job runs in the caller's thread and transaction, with the usual conversion of values and all
    hooks. A failed attempt is repeated at once, and ``job.result()`` raises the last failure.
    Delays and limits have no effect, and a task that ``app`` does not define is only recorded.

    In an ``async with`` block, ``async def`` lifespans run on the caller's event loop.

    :param strict: Whether the end of the block raises :class:`JobFailedError` if a job has failed.
        A job that was cancelled, forgotten or retried successfully does not count.
    """
    return Mode(app, EagerQueue, strict)


def recording(app: App) -> Mode:
    """Returns a context manager in which ``app`` lists its submitted jobs and runs none of them.

    The arguments are checked and the ``on_submit`` hooks run as usual.
    """
    return Mode(app, RecordingQueue)
