"""A submitted call of a task."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any, Generic, TypeAlias, TypeVar

from .._client.limit import SERVED
from .._native import Op
from .._router import recipe_event
from .._vocabulary import (
    CallTimeoutError,
    DeadLetter,
    InvalidArgumentError,
    NoNodeError,
    SessionExpiredError,
    TaskFailedError,
    TaskResult,
    TaskStatus,
)
from ..errors import Error
from .connection import Call, Connection, complete
from .importing import refuse_during_import
from .json_form.signature import Signature
from .json_form.values import MismatchError, load

R_co = TypeVar("R_co", covariant=True)

JsonData: TypeAlias = Any
"""Decoded JSON whose shape no annotation declares, as ``json.loads`` returns it."""

_ID = re.compile("t-[0-9]+")
# How long `result` may exceed its timeout to find out why the job has not finished, in seconds.
_EXPLAIN_CONNECTED = 5.0
_EXPLAIN_DISCONNECTED = 0.5


class JobFailedError(TaskFailedError):
    """A job has failed permanently or was cancelled. ``cause`` says which."""

    reason = ""
    """The reason for the last failure, such as ``ValueError: no such customer``."""
    trace = ""
    """The traceback from the worker, or an empty string if none was recorded."""


class WorkerTraceback(Exception):  # noqa: N818 - it is never raised
    """Shows the traceback from a worker as the cause of a :class:`JobFailedError`."""


class Job(Generic[R_co]):
    """A submitted call of a task. Any thread, event loop or forked process can use it.

    Each method has an asyncio form, whose name ends in ``_async``. The methods raise
    :class:`NoNodeError` if the job does not exist or its result has expired, and
    :class:`CallTimeoutError` after ``timeout`` seconds.
    """

    def __init__(self, connection: Connection, root: str, id: str, signature: Signature) -> None:
        if not isinstance(id, str) or not _ID.fullmatch(id):
            raise InvalidArgumentError(f"invalid job ID {id!r}: IDs have the form t-0000000001")
        self._connection, self._root, self._signature = connection, root, signature
        self.id = id
        """The ID of the job. :meth:`App.job` finds the job by this ID, in any process."""

    def result(self, timeout: float | None = None) -> R_co:
        """Waits for the job to finish, and returns the task's return value.

        Raises :class:`JobFailedError` if the job has failed permanently or was cancelled. After a
        timeout the job continues, and the error says what the job is waiting for.
        """
        return complete(self._result(self._connection.call_blocking, timeout))

    async def result_async(self, timeout: float | None = None) -> R_co:
        """Waits like :meth:`result`. Cancelling the wait does not cancel the job."""
        return await self._result(self._connection.call_async, timeout)

    def status(self, timeout: float | None = None) -> TaskStatus:
        """Returns the state of the job, its attempt and the reason for its last failure."""
        return complete(self._status(self._connection.call_blocking, timeout))

    async def status_async(self, timeout: float | None = None) -> TaskStatus:
        """Returns the state of the job. See :meth:`status`."""
        return await self._status(self._connection.call_async, timeout)

    def progress(self, timeout: float | None = None) -> JsonData:
        """Returns the latest progress report, or ``None`` if there is none or the job finished."""
        return complete(self._progress(self._connection.call_blocking, timeout))

    async def progress_async(self, timeout: float | None = None) -> JsonData:
        """Returns the latest progress report. See :meth:`progress`."""
        return await self._progress(self._connection.call_async, timeout)

    def cancel(self, reason: str = "", timeout: float | None = None) -> bool:
        """Cancels the job and notifies its handler. Returns ``False`` if it had finished."""
        return complete(self._cancel(self._connection.call_blocking, reason, timeout))

    async def cancel_async(self, reason: str = "", timeout: float | None = None) -> bool:
        """Cancels the job. See :meth:`cancel`."""
        return await self._cancel(self._connection.call_async, reason, timeout)

    def _op(self, verb: str, *arguments: Any) -> Op:
        return Op.recipe(verb, self._root, self.id, *arguments)

    async def _result(self, call: Call, timeout: float | None) -> R_co:
        if timeout is None:
            refuse_during_import("job.result()")
        try:
            reply = await call(self._op("task_queue_result"), timeout)
        except (CallTimeoutError, NoNodeError, TaskFailedError) as error:
            failure = error
        else:
            result: R_co = self._signature.decode_result(TaskResult(*reply).result)
            return result
        if isinstance(failure, NoNodeError):
            raise self._missing()
        if isinstance(failure, TaskFailedError):
            raise await self._failed(call, failure)
        state = await self._describe_unfinished(call)
        if state is None:
            return await self._result(call, _EXPLAIN_CONNECTED)
        raise CallTimeoutError(f"job {self.id} did not finish within {timeout} s: {state}")

    async def _describe_unfinished(self, call: Call) -> str | None:
        """Returns what the job is doing or waiting for, or ``None`` if it has finished."""
        is_connected = self._connection.client().state in SERVED
        limit = _EXPLAIN_CONNECTED if is_connected else _EXPLAIN_DISCONNECTED
        try:
            status = await self._status(call, limit)
        except NoNodeError:
            raise
        except Error:
            return "its state is unknown, because no server responds"
        if status.state in ("done", "dead"):
            return None
        if status.waits_for:
            state = status.waits_for
        elif status.state == "assigned":
            state = f"attempt {status.attempt} is running on worker {status.worker}"
        else:
            state = "it is waiting for a free worker"
        return f"{state}; the previous attempt failed: {status.reason}" if status.reason else state

    async def _failed(self, call: Call, cause: TaskFailedError) -> JobFailedError:
        """Returns the error for a dead letter, with its traceback if that can still be read."""
        try:
            op = Op.recipe("task_queue_dead_letters_of", self._root, [self.id])
            letters = await call(op, _EXPLAIN_CONNECTED)
        except Error:
            letters = []
        letter = DeadLetter.of(letters[0]) if letters else None
        reason = str(cause).removeprefix(f"task {self.id}: ")
        job = f"job {self.id} of task {letter.name}" if letter and letter.name else f"job {self.id}"
        outcome = "was cancelled" if cause.cause == "cancelled" else "failed"
        error = JobFailedError(f"{job} {outcome}: {reason}".removesuffix(": "), path=cause.path)
        error.cause, error.reason = cause.cause, reason
        if letter and letter.trace:
            error.trace = letter.trace
            error.__cause__ = WorkerTraceback(f"\n{letter.trace.rstrip()}")
        return error

    async def _status(self, call: Call, timeout: float | None) -> TaskStatus:
        reply = await _in_any_session(call, self._op("task_queue_status"), timeout)
        if reply is None:
            raise self._missing()
        return TaskStatus.of(reply)

    async def _progress(self, call: Call, timeout: float | None) -> JsonData:
        report = await _in_any_session(call, self._op("task_queue_last_progress"), timeout)
        if report is None:
            await self._status(call, timeout)
            return None
        try:
            return load(recipe_event(report).data or b"null")
        except MismatchError as error:
            raise TypeError(error.describe(f"the progress of job {self.id}")) from None

    async def _cancel(self, call: Call, reason: str, timeout: float | None) -> bool:
        if await _in_any_session(call, self._op("task_queue_cancel", reason), timeout):
            return True
        await self._status(call, timeout)
        return False

    def _missing(self) -> NoNodeError:
        problem = "it was never submitted, or its result has expired or was deleted"
        return NoNodeError(f"job {self.id} does not exist in {self._root}: {problem}")

    def __repr__(self) -> str:
        return f"<Job {self.id} in {self._root}>"


async def _in_any_session(call: Call, op: Op, timeout: float | None) -> Any:
    """Runs an idempotent operation, and repeats it in the new session if the session expires."""
    with suppress(SessionExpiredError):
        return await call(op, timeout)
    return await call(op, timeout)
