"""Makes others wait for the executor calls that a stopped handler leaves in this process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from functools import partial
from typing import Any

from .._client import executors
from .._dispatcher import logger
from ..errors import Error
from ..recipes import Assignment


async def cover_left_calls(job: Assignment, record: executors.Calls) -> None:
    """Returns when the attempt of a stopped handler may end.

    Usually, the core lists the calls in the worker's registration, and the slot becomes free. If
    the end of a provided hold has stopped the handler, the attempt lasts as long as its calls.
    """
    if not (calls := record.unfinished(has_concluded=False)):
        return

    must_wait: Future[bool] = Future()

    def receive(succeeded: bool, is_listed: Any) -> None:
        # The report only fails if the worker has ended.
        if succeeded and is_listed:
            executors.call_when_done(calls, partial(_report, job, False, lambda *_: None))
        # The future is cancelled if the event loop is shutting down.
        with suppress(InvalidStateError):
            must_wait.set_result(succeeded and not is_listed)

    _report(job, True, receive)
    if await asyncio.wrap_future(must_wait):
        message = (
            "a task that job %s has started is still in an executor call after %d s; "
            "its hold no longer waits for it"
        )
        warn = partial(logger.warning, message, job.task, executors.HUNG_SECONDS)
        await executors.wait_for_calls(calls, warn)


def _report(job: Assignment, is_running: bool, receive: Callable[[bool, Any], object]) -> None:
    try:
        op = job._op("worker_left_work", job.token, is_running)
        job._worker._client._dispatcher.submit(op, receive)
    except Error as error:
        receive(False, error)
