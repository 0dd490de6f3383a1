"""Finds the attempt that a submit belongs to, which ``submit_once`` needs to know.

A context variable names the attempt, but a thread pool does not copy context variables.
"""

from __future__ import annotations

import threading
from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .attempt import RunningTask, current_task_or_none
from .json_form.values import warn_of_change

if TYPE_CHECKING:
    from .app import App
    from .submit_once import SubmitOnce


@dataclass
class WorkerProcess:
    """The state of a child of ``pinfold work``. In any other process, the fields stay empty."""

    attempts: Collection[RunningTask] = ()
    sole_attempt: RunningTask | None = None
    """The attempt of a ``def`` handler, which has the process to itself."""
    startup_threads: Collection[threading.Thread] = ()
    """The threads that existed before the first attempt."""


this_process = WorkerProcess()


def find_record(app: App) -> SubmitOnce | None:
    """Returns the record of the calling attempt's submissions, if it covers the App's queue."""
    if running := current_task_or_none() or this_process.sole_attempt:
        return _record_of(running, app)
    # Whichever attempt has handed work to this thread, it relies on `submit_once`.
    attempts = list(this_process.attempts)
    is_expected = attempts and all(_record_of(it, app) for it in attempts)
    if is_expected and threading.current_thread() not in this_process.startup_threads:
        warn_of_change(
            f"task {attempts[0].name}: submit_once does not cover a submit from a thread without "
            "the handler's context; use asyncio.to_thread() or contextvars.copy_context().run"
        )
    return None


def _record_of(running: RunningTask, app: App) -> SubmitOnce | None:
    record = running._submit_once
    return record if record and (record.app is app or record.app._origin == app._origin) else None
