"""Delays the submission of a job until the caller's database transactions have committed."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any, ParamSpec

from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from .._app.connection import complete
from .._app.outbox.writing import Prepare, submit_in
from .._app.task import RemoteTask
from .._dispatcher import logger
from ._outbox import outbox_aliases

P = ParamSpec("P")


def submit_on_commit(task: RemoteTask[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> None:
    """Submits a call of ``task`` when the current transaction commits, or now if there is none.

    The job is never submitted if the transaction or the enclosing savepoint is rolled back. The
    arguments are checked and copied now, so an invalid one can still abort the transaction. If the
    job is refused after the commit, the error is logged instead of raised.

    With the setting ``PINFOLD_OUTBOX``, the job commits together with the transaction instead, as
    with ``task.submit_in``.
    """
    if outbox_aliases():
        submit_through_outbox(task, partial(task._prepare_job, args, kwargs))
        return
    with ExitStack() as preparing:
        prepared = task._prepare_job(args, kwargs, preparing)
        submission = preparing.pop_all()

    def store() -> None:
        with submission:
            complete(task._send(task._app._endpoint.submit_blocking, [prepared], submission))

    after_commit(task.name, store)


def submit_through_outbox(
    task: RemoteTask[..., Any],
    prepare: Prepare,
    id: str | None = None,
    on_commit: Callable[[], object] | None = None,
) -> None:
    """Writes a job into the first database of ``PINFOLD_OUTBOX`` that has an open transaction."""
    listed = [connections[alias] for alias in outbox_aliases()]
    if not task._app._outboxes:
        raise ImproperlyConfigured(
            f"PINFOLD_OUTBOX is set, but no worker of the App at {task._app.root} would read the "
            "outbox; call pinfold.django.setup(app)"
        )
    if own := next(filter(_is_in_transaction, listed), None):
        complete(submit_in(task, own, prepare, id, on_commit))
        return
    # No row can be part of the caller's transaction, if it has one, so the row must follow it.
    with ExitStack() as preparing:
        prepared = prepare(preparing)
        submission = preparing.pop_all()

    def store() -> None:
        with submission:
            complete(submit_in(task, listed[0], lambda _: prepared, id, on_commit))

    if any(map(_is_in_transaction, connections.all(initialized_only=True))):
        after_commit(task.name, store)
    else:
        store()


def after_commit(task: str, store: Callable[[], object]) -> None:
    """Calls ``store`` once every transaction that this thread has open has committed."""
    atomic = [each for each in connections.all(initialized_only=True) if each.in_atomic_block]
    if not atomic:
        store()
        return
    # `TestCase` opens a transaction on each database, but a test captures the callbacks of one.
    real = [each for each in atomic if not _is_only_in_test_case(each)]
    pending = _Pending(task, store, commits=len(real) or 1)
    for connection in real or atomic:
        connection.on_commit(pending)
        if not connection.commit_on_exit and "commit" not in vars(connection):
            vars(connection)["commit"] = partial(_commit_manually, connection)


class _Pending:
    """The ``on_commit`` callback of a job that waits for a number of commits."""

    def __init__(self, task: str, store: Callable[[], object], commits: int) -> None:
        self._task, self._store, self._commits = task, store, commits

    def __call__(self) -> None:
        self._commits -= 1
        if self._commits != 0:
            return
        try:
            self._store()
        except Exception:
            # Django would discard the transaction's remaining callbacks.
            logger.exception("cannot submit task %s after its transaction committed", self._task)


def _is_in_transaction(connection: Any) -> bool:
    if connection.in_atomic_block:
        return not _is_only_in_test_case(connection)
    return connection.connection is not None and not connection.get_autocommit()


def _is_only_in_test_case(connection: Any) -> bool:
    return all(getattr(block, "_from_testcase", False) for block in connection.atomic_blocks)


def _commit_manually(connection: Any) -> None:
    """Replaces ``connection.commit`` once, to store the jobs of a transaction without autocommit.

    Django delays the callbacks of such a transaction until autocommit is on, which may be never.
    """
    type(connection).commit(connection)
    del connection.commit
    # The manual transaction may have been rolled back, and this commit may end an `atomic` block.
    if connection.commit_on_exit:
        return
    callbacks = connection.run_on_commit
    connection.run_on_commit = [each for each in callbacks if not isinstance(each[1], _Pending)]
    for _, callback, _ in callbacks:
        if isinstance(callback, _Pending):
            callback()
