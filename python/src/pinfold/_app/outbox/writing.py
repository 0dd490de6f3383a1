"""Writes a job into an outbox, in the caller's transaction."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, Any

from .libraries import transaction_of
from .outbox import find_outbox

if TYPE_CHECKING:
    from ..task import PreparedCall, RemoteTask

Prepare = Callable[[ExitStack], "PreparedCall"]
"""Prepares the call of a job, like ``task._prepare_job``."""


async def submit_in(
    task: RemoteTask[..., Any],
    connection: object,
    prepare: Prepare,
    id: str | None = None,
    on_commit: Callable[[], object] | None = None,
) -> None:
    """Inserts the row of one job. The coroutine suspends only if the connection is asynchronous.

    :param id: The ID of the row. The default is a new one.
    :param on_commit: A function to call at the commit, before a test mode runs the job.
    """
    app, transaction = task._app, await transaction_of(connection)
    outbox, endpoint, queue = find_outbox(app, transaction), app._endpoint, app._test_queue
    call = endpoint.submit_async if transaction.is_async else endpoint.submit_blocking
    with ExitStack() as submission:
        calls = [prepare(submission)]
        await task._link(call, calls)
        table, op = outbox._table_in(transaction.syntax), task._op(calls)
        ids = [id] if id else None
        [(id, sql, parameters)] = table.insert(op, ids, app._connection.max_request_bytes)
        if queue is None:
            with outbox._explaining_errors(table):
                await transaction.execute(sql, parameters)

    async def store_in_test_queue() -> None:
        if app._test_queue is queue:
            await task._send(call, calls, ExitStack())

    if on_commit is not None:
        transaction.on_commit(on_commit)
    if queue is None:
        transaction.on_commit(partial(outbox._early_relay().add, id, transaction.reports_commit))
    else:
        await transaction.run_after_commit(store_in_test_queue)
