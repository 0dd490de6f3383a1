"""A submitted call of a task."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any, Generic, TypeAlias, TypeVar

from .._client.limit import seconds
from .._native import Op
from .._router import recipe_event
from .._vocabulary import (
    CallTimeoutError,
    ConnectionLossError,
    DeadLetter,
    InvalidArgumentError,
    NoNodeError,
    SessionExpiredError,
    TaskFailedError,
    TaskResult,
    TaskStatus,
)
from ..errors import Error
from .connection import Call, Connection, TimedCall, complete, within
from .importing import refuse_during_import
from .json_form.signature import Signature
from .json_form.values import MismatchError, load

R_co = TypeVar("R_co", covariant=True)

JsonData: TypeAlias = Any
"""Decoded JSON whose shape no annotation declares, as ``json.loads`` returns it."""

_ID = re.compile("t-[0-9]+")
_OVERTIME = 0.5
"""How long ``result`` may exceed its timeout to find out why the job is unfinished, in seconds."""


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

    def __init__(
        self,
        connection: Connection,
        root: str,
        id: str,
        signature: Signature,
        names: tuple[str, ...] = (),
    ) -> None:
        if not isinstance(id, str) or not _ID.fullmatch(id):
            raise InvalidArgumentError(f"invalid job ID {id!r}: IDs have the form t-0000000001")
        self._connection, self._root, self._signature = connection, root, signature
        # The name and aliases of the task that the job must belong to, until that is verified.
        self._unchecked_names = names
        self.id = id
        """The ID of the job. :meth:`App.job` finds the job by this ID, in any process.

        IDs are consecutive, so an ID does not prove that a user may see or cancel the job.
        """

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
        return complete(self._status(within(self._connection.call_blocking, timeout)))

    async def status_async(self, timeout: float | None = None) -> TaskStatus:
        """Returns the state of the job. See :meth:`status`."""
        return await self._status(within(self._connection.call_async, timeout))

    def progress(self, timeout: float | None = None) -> JsonData:
        """Returns the latest progress report, or ``None`` if there is none or the job finished."""
        return complete(self._progress(within(self._connection.call_blocking, timeout)))

    async def progress_async(self, timeout: float | None = None) -> JsonData:
        """Returns the latest progress report. See :meth:`progress`."""
        return await self._progress(within(self._connection.call_async, timeout))

    def cancel(self, reason: str = "", timeout: float | None = None) -> bool:
        """Cancels the job and notifies its handler. Returns ``False`` if it had finished."""
        return complete(self._cancel(within(self._connection.call_blocking, timeout), reason))

    async def cancel_async(self, reason: str = "", timeout: float | None = None) -> bool:
        """Cancels the job. See :meth:`cancel`."""
        return await self._cancel(within(self._connection.call_async, timeout), reason)

    def _op(self, verb: str, *arguments: Any) -> Op:
        return Op.recipe(verb, self._root, self.id, *arguments)

    async def _check_task(self, call: TimedCall) -> None:
        """Raises :class:`NoNodeError` if the job belongs to another task than the caller named."""
        if not (names := self._unchecked_names):
            return
        name = await _in_any_session(call, self._op("task_queue_name_of"))
        if name is None:
            raise self._missing()
        # The message does not name the other task, because a web application may pass it on.
        if name not in names:
            raise NoNodeError(f"job {self.id} in {self._root} is not a job of task {names[0]}")
        self._unchecked_names = ()

    async def _result(self, call: Call, timeout: float | None) -> R_co:
        if (limit := seconds(timeout)) is None:
            refuse_during_import("job.result()")
        wait, read = within(call, limit), within(call, None if limit is None else limit + _OVERTIME)
        state: str | None = "its state is unknown, because no server responds"
        with suppress(CallTimeoutError):
            await self._check_task(read)
            with suppress(CallTimeoutError):
                return await self._read_result(wait, read)
            with suppress(ConnectionLossError, SessionExpiredError):
                if (state := _describe_unfinished(await self._status(read))) is None:
                    state = "it has finished now, but the result did not arrive in time"
                    return await self._read_result(read, read)
        raise CallTimeoutError(f"job {self.id} did not finish within {timeout} s: {state}")

    async def _read_result(self, wait: TimedCall, read: TimedCall) -> R_co:
        try:
            reply = await wait(self._op("task_queue_result"))
        except (NoNodeError, TaskFailedError) as error:
            failure = error
        else:
            result: R_co = self._signature.decode_result(TaskResult(*reply).result)
            return result
        if isinstance(failure, NoNodeError):
            raise self._missing()
        raise await self._failed(read, failure)

    async def _failed(self, call: TimedCall, cause: TaskFailedError) -> JobFailedError:
        """Returns the error for a dead letter, with its traceback if that can still be read."""
        try:
            letters = await call(Op.recipe("task_queue_dead_letters_of", self._root, [self.id]))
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

    async def _status(self, call: TimedCall) -> TaskStatus:
        await self._check_task(call)
        reply = await _in_any_session(call, self._op("task_queue_status"))
        if reply is None:
            raise self._missing()
        return TaskStatus.of(reply)

    async def _progress(self, call: TimedCall) -> JsonData:
        await self._check_task(call)
        report = await _in_any_session(call, self._op("task_queue_last_progress"))
        if report is None:
            await self._status(call)
            return None
        try:
            return load(recipe_event(report).data or b"null")
        except MismatchError as error:
            raise TypeError(error.describe(f"the progress of job {self.id}")) from None

    async def _cancel(self, call: TimedCall, reason: str) -> bool:
        await self._check_task(call)
        if await _in_any_session(call, self._op("task_queue_cancel", reason)):
            return True
        await self._status(call)
        return False

    def _missing(self) -> NoNodeError:
        problem = "it was never submitted, or its result has expired or was deleted"
        return NoNodeError(f"job {self.id} does not exist in {self._root}: {problem}")

    def __repr__(self) -> str:
        return f"<Job {self.id} in {self._root}>"


def _describe_unfinished(status: TaskStatus) -> str | None:
    """Returns what a job is doing or waiting for, or ``None`` if it has finished."""
    if status.state in ("done", "dead"):
        return None
    if status.waits_for:
        state = status.waits_for
    elif status.state == "assigned":
        state = f"attempt {status.attempt} is running on worker {status.worker}"
    else:
        state = "it is waiting for a free worker"
    return f"{state}; the previous attempt failed: {status.reason}" if status.reason else state


async def _in_any_session(call: TimedCall, op: Op) -> Any:
    """Runs an idempotent operation, and repeats it in the new session if the session expires."""
    with suppress(SessionExpiredError):
        return await call(op)
    return await call(op)
