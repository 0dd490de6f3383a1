"""A submitted call of a task."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from functools import cached_property
from typing import Any, Generic, TypeAlias, TypeVar, cast

from .._client.duration import Duration, to_seconds
from .._client.limit import milliseconds
from .._native import JobHandle, Op
from .._vocabulary import CallTimeoutError, TaskFailedError, TaskStatus
from .connection import Call, Connection, Endpoint, TimedCall, complete, in_any_session, within
from .importing import refuse_during_import
from .job_info import ERROR_TYPE, JobFailure, JobInfo, WorkflowCounts, to_job_info
from .json_form.output import Output
from .json_form.signature import Signature
from .json_form.values import MismatchError, load

R_co = TypeVar("R_co", covariant=True)

JsonData: TypeAlias = Any
"""Decoded JSON whose shape no annotation declares, as ``json.loads`` returns it."""


class JobFailedError(TaskFailedError):
    """A job has failed permanently or was cancelled. ``cause`` says which."""

    reason = ""
    """The reason for the last failure, such as ``ValueError: no such customer``."""
    trace = ""
    """The traceback from the worker, or an empty string if none was recorded."""
    error_type: str = ERROR_TYPE
    """The name of the exception's class, or an empty string if there was no exception."""


class WorkerTraceback(Exception):  # noqa: N818 - it is never raised
    """Shows the traceback from a worker as the cause of a :class:`JobFailedError`."""


def check_id(id: str) -> str:
    """Returns ``id`` if it has the form of a job ID."""
    JobHandle(id)
    return id


class Job(Generic[R_co]):
    """A submitted call of a task. Any thread, event loop or forked process can use it.

    Each method has an asyncio form, whose name ends in ``_async``. The methods raise
    :class:`NoNodeError` if the job does not exist or its result has expired, and
    :class:`CallTimeoutError` after ``timeout`` seconds.
    """

    def __init__(
        self,
        connection: Endpoint,
        root: str,
        id: str,
        signature: Signature,
        names: tuple[str, ...] | None = None,
        existed: bool = False,
    ) -> None:
        self._connection, self._root, self._signature = connection, root, signature
        # Without names, the ID comes from a submit, and there is nothing to check.
        self._handle = None if names is None else JobHandle(id, names)
        self.id = id
        """The ID of the job. :meth:`App.job` finds the job by this ID, in any process.

        IDs are consecutive, so an ID does not prove that a user may see or cancel the job.
        """
        self.existed = existed
        """Whether ``submit`` has found or replaced the job, by its ``key`` or through
        ``submit_once``, instead of creating it. It is ``False`` if no submit returned this
        object."""

    @property
    def output(self) -> R_co:
        """A placeholder for the job's result, which a type checker treats as the result.

        Pass it to ``submit``, also inside lists, dictionaries and dataclasses: the new job waits
        for this one, and receives the value. If a handler returns it, the handler's job ends as
        this one ends. Using it as a value raises an error.

        The value arrives as if it had been submitted directly, even if the annotations differ. A
        union receives the member with the name of the returned class, or else the first that fits.
        Without an annotation, a dataclass or a model arrives as plain JSON data, and keys that are
        neither strings nor integers fail the job. Standard scalars, imported enums, added types,
        sets, deques and integer keys are restored.

        A type that lacks one of the result's fields receives the value without it, but only after
        every worker has declined the job, or if the arguments exceed 500,000 bytes.
        """
        return cast(R_co, self._output)

    @property
    def outcome(self) -> R_co | JobFailure:
        """A placeholder like :attr:`output`, for a job that must run even if this one fails.

        The new job receives the result, or a :class:`JobFailure` if this job has failed or was
        cancelled. A handler cannot return an outcome.

        The new job waits again if this one is retried before it starts, and fails if this one is
        deleted.
        """
        return cast(R_co, self._outcome)

    def result(self, timeout: Duration | None = None) -> R_co:
        """Waits for the job to finish, and returns the task's return value.

        Raises :class:`JobFailedError` if the job has failed permanently or was cancelled. After a
        timeout the job continues, and the error says what the job is waiting for, or which job
        holds it up.

        After a timeout, the call takes up to 0.5 seconds more to find out why the job is
        unfinished.
        """
        return complete(self._result(self._connection.call_blocking, timeout))

    async def result_async(self, timeout: Duration | None = None) -> R_co:
        """Waits like :meth:`result`. Cancelling the wait does not cancel the job."""
        return await self._result(self._connection.call_async, timeout)

    def status(self, timeout: Duration | None = None) -> TaskStatus:
        """Returns the state of the job, its attempt and the reason for its last failure."""
        return complete(self._status(within(self._connection.call_blocking, timeout)))

    async def status_async(self, timeout: Duration | None = None) -> TaskStatus:
        """Returns the state of the job. See :meth:`status`."""
        return await self._status(within(self._connection.call_async, timeout))

    def progress(self, timeout: Duration | None = None) -> JsonData:
        """Returns the latest progress report, or ``None`` if there is none or the job finished."""
        return complete(self._progress(within(self._connection.call_blocking, timeout)))

    async def progress_async(self, timeout: Duration | None = None) -> JsonData:
        """Returns the latest progress report. See :meth:`progress`."""
        return await self._progress(within(self._connection.call_async, timeout))

    def cancel(
        self, reason: str = "", timeout: Duration | None = None, *, workflow: bool = False
    ) -> bool:
        """Cancels the job and notifies its handler. Returns ``False`` if it had finished.

        Cancelling a workflow reads all waiting jobs of the App. It works on a job that has already
        failed, so an interrupted call can be repeated. It does not consider failed jobs, so it also
        cancels a part that a failed job would need after a retry. Retry that part too.

        With ``submit_once``, it also cancels the jobs of a handler that still runs or has failed,
        whose further submits then raise :class:`ClaimLostError`. That spares a job that is
        ``detached`` or debounced, or that the handler has only found by its key. Without
        ``submit_once``, a handler's jobs are only cancelled once it returns their output.

        The other jobs give up their keys, so that a later submit runs them again. A job keeps its
        key if its last attempt had started, or if it is an input of this job, which keeps its own.

        :param workflow: Whether to also cancel every unfinished job that only this one needs. The
            method then returns ``True`` if it has cancelled any job.
        """
        verb = "cancel_workflow" if workflow else "cancel"
        return complete(self._change(self._connection.call_blocking, timeout, verb, reason))

    async def cancel_async(
        self, reason: str = "", timeout: Duration | None = None, *, workflow: bool = False
    ) -> bool:
        """Cancels the job. See :meth:`cancel`."""
        verb = "cancel_workflow" if workflow else "cancel"
        return await self._change(self._connection.call_async, timeout, verb, reason)

    def retry(self, timeout: Duration | None = None) -> bool:
        """Runs a failed or cancelled job again, with the same ID and all of its attempts.

        Finished work is not repeated. If the job failed because of other jobs, those are retried,
        unless they were cancelled. The jobs that failed because of a retried one wait for it again.
        A job that has never started keeps its due time.

        Returns ``False`` if the job is unfinished or done. Also returns ``False``, and logs why, if
        it needs a cancelled job, or if an unfinished job has its key or blocks its schedule.

        A handler that has returned an output does not run again, unless the output can never arrive
        because a job was deleted or would close a cycle.
        """
        return complete(self._change(self._connection.call_blocking, timeout, "retry"))

    async def retry_async(self, timeout: Duration | None = None) -> bool:
        """Runs a failed or cancelled job again. See :meth:`retry`."""
        return await self._change(self._connection.call_async, timeout, "retry")

    def run_now(self, timeout: Duration | None = None) -> bool:
        """Ends the job's delay or backoff. Returns ``False`` if it has none.

        The job still waits for its inputs, its limits and the end of a pause.
        """
        return complete(self._change(self._connection.call_blocking, timeout, "run_now"))

    async def run_now_async(self, timeout: Duration | None = None) -> bool:
        """Ends the job's delay or backoff. See :meth:`run_now`."""
        return await self._change(self._connection.call_async, timeout, "run_now")

    def forget(self, timeout: Duration | None = None) -> bool:
        """Deletes a finished job and frees its key. Returns ``False`` if the job is unfinished."""
        return complete(self._change(self._connection.call_blocking, timeout, "forget"))

    async def forget_async(self, timeout: Duration | None = None) -> bool:
        """Deletes a finished job. See :meth:`forget`."""
        return await self._change(self._connection.call_async, timeout, "forget")

    def info(self, timeout: Duration | None = None) -> JobInfo:
        """Returns the job's task, arguments, state, times, attempts and last failure."""
        return complete(self._info(within(self._connection.call_blocking, timeout)))

    async def info_async(self, timeout: Duration | None = None) -> JobInfo:
        """Describes the job. See :meth:`info`."""
        return await self._info(within(self._connection.call_async, timeout))

    def workflow(self, timeout: Duration | None = None) -> WorkflowCounts:
        """Counts this job and all the jobs that it waits for, directly or not, by state.

        With ``submit_once``, that includes the jobs that a handler has submitted, until it returns.
        This reads each job of the workflow, and does not count those that have been deleted.
        """
        return complete(self._workflow(within(self._connection.call_blocking, timeout)))

    async def workflow_async(self, timeout: Duration | None = None) -> WorkflowCounts:
        """Counts the jobs of the workflow. See :meth:`workflow`."""
        return await self._workflow(within(self._connection.call_async, timeout))

    def watch_workflow(self, timeout: Duration | None = None) -> Iterator[WorkflowCounts]:
        """Yields the counts of :meth:`workflow` at once, and then whenever they differ.

        It yields at most five times a second, and ends after the first value in which this job has
        finished. A job that is done stays counted after its result is deleted. ``timeout`` limits
        the whole loop.

        The loop keeps a watch on each job that is not done, and reads only those that change.
        """
        call, handle = within(self._connection.call_blocking, timeout), self._follow()
        try:
            while counts := complete(self._next_counts(call, handle)):
                yield counts
        finally:
            handle.stop_following()

    async def watch_workflow_async(
        self, timeout: Duration | None = None
    ) -> AsyncIterator[WorkflowCounts]:
        """Yields the counts like :meth:`watch_workflow`, for ``async for``."""
        call, handle = within(self._connection.call_async, timeout), self._follow()
        try:
            while counts := await self._next_counts(call, handle):
                yield counts
        finally:
            handle.stop_following()

    def watch_progress(self, timeout: Duration | None = None) -> Iterator[JsonData]:
        """Yields the latest progress report and then each new one, until the job has finished.

        A report that is replaced before it is read is skipped. ``timeout`` limits the whole loop.
        """
        call, position = within(self._connection.call_blocking, timeout), ""
        while report := complete(self._next_progress(call, position)):
            position = report[0]
            yield report[1]

    async def watch_progress_async(
        self, timeout: Duration | None = None
    ) -> AsyncIterator[JsonData]:
        """Yields progress reports like :meth:`watch_progress`, for ``async for``."""
        call, position = within(self._connection.call_async, timeout), ""
        while report := await self._next_progress(call, position):
            position = report[0]
            yield report[1]

    @cached_property
    def _output(self) -> Output:
        return Output(self, "output")

    @cached_property
    def _outcome(self) -> Output:
        return Output(self, "outcome")

    @property
    def _origin(self) -> object:
        """Identifies the queue in which the job's ID is valid."""
        return self._connection.identify(self._root)

    @property
    def _is_unchecked(self) -> bool:
        """Whether no call has confirmed yet that the job belongs to the task that was named."""
        return self._handle is not None and self._handle.is_unchecked()

    def _op(self, verb: str, *arguments: Any) -> Op:
        return Op.recipe(f"job_{verb}", self._root, self._handle or self.id, *arguments)

    async def _check_task(self, call: TimedCall) -> None:
        """Raises :class:`NoNodeError` if the job belongs to another task than the caller named."""
        if self._is_unchecked:
            await in_any_session(call, self._op("confirm"))

    async def _result(self, call: Call, timeout: Duration | None) -> R_co:
        timeout_ms = milliseconds(to_seconds(timeout))
        if timeout_ms < 0 and isinstance(self._connection, Connection):
            refuse_during_import("job.result()")
        data, failure = await self._outcome_within(call, timeout_ms)
        if failure is not None:
            raise self._failed(json.loads(failure))
        result: R_co = self._signature.decode_result(data)
        return result

    async def _outcome_within(self, call: Call, timeout_ms: int) -> Any:
        if timeout_ms == 0 and call == self._connection.call_blocking:
            # Any blocking call with a timeout of 0 gets a few round trips, however slow they are.
            with suppress(CallTimeoutError):
                return await call(self._op("result", -1), 0)
        return await call(self._op("result", timeout_ms), None)

    def _failed(self, job: dict[str, str]) -> JobFailedError:
        """Returns the error for the core's description of a failed job."""
        error = JobFailedError(job["message"], path=job["path"])
        error.cause, error.reason = job["cause"], job["reason"]
        error.error_type, error.trace = job["error_type"], job["trace"]
        if error.trace:
            error.__cause__ = WorkerTraceback(f"\n{error.trace.rstrip()}")
        return error

    async def _status(self, call: TimedCall) -> TaskStatus:
        return TaskStatus._make(await in_any_session(call, self._op("status")))

    async def _progress(self, call: TimedCall) -> JsonData:
        report = await in_any_session(call, self._op("progress"))
        return None if report is None else self._decode_progress(report[0])

    async def _next_progress(self, call: TimedCall, after: str) -> tuple[str, JsonData] | None:
        report = await in_any_session(call, self._op("next_progress", after))
        return None if report is None else (report[0], self._decode_progress(report[1]))

    def _decode_progress(self, data: bytes | None) -> JsonData:
        try:
            return load(data or b"null")
        except MismatchError as error:
            raise TypeError(error.describe(f"the progress of job {self.id}")) from None

    async def _info(self, call: TimedCall) -> JobInfo:
        return to_job_info(await in_any_session(call, self._op("info")))

    async def _workflow(self, call: TimedCall) -> WorkflowCounts:
        [description] = await in_any_session(call, self._op("workflow"))
        return WorkflowCounts(**json.loads(description))

    def _follow(self) -> JobHandle:
        return (self._handle or JobHandle(self.id)).follow()

    async def _next_counts(self, call: TimedCall, handle: JobHandle) -> WorkflowCounts | None:
        reply = await in_any_session(call, Op.recipe("job_next_counts", self._root, handle))
        return None if reply is None else WorkflowCounts(**json.loads(reply[0]))

    async def _change(
        self, call: Call, timeout: Duration | None, verb: str, *arguments: str
    ) -> bool:
        """Runs an operation that only applies to jobs in some states. Returns whether it did."""
        has_changed: bool = await in_any_session(within(call, timeout), self._op(verb, *arguments))
        return has_changed

    def __repr__(self) -> str:
        return f"<Job {self.id} in {self._root}>"
