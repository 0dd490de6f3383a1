"""Delays the submission of a job until the caller's database transactions have committed."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, ParamSpec

from django.db import connections

from .._app.connection import complete
from .._app.task import RemoteTask

P = ParamSpec("P")


def submit_on_commit(task: RemoteTask[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> None:
    """Submits a call of ``task`` when the current transaction commits, or now if there is none.

    The job is never submitted if the transaction or the enclosing savepoint is rolled back. The
    arguments are checked and copied now, so an invalid one can still abort the transaction.
    """
    payload, options = task._prepare_job(args, kwargs)
    call = task._app._connection.call_blocking
    after_commit(lambda: complete(task._send(call, payload, options)))


def after_commit(action: Callable[[], object]) -> None:
    """Calls ``action`` once every transaction that this thread has open has committed."""
    waiting = {each for each in connections.all(initialized_only=True) if each.in_atomic_block}

    def on_commit(connection: object) -> None:
        waiting.discard(connection)
        if not waiting:
            action()

    if not waiting:
        action()
    for connection in waiting:
        connection.on_commit(partial(on_commit, connection))
