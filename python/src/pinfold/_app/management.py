"""The methods of an application that list, count, pause and resume its jobs."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, NamedTuple, get_args

from .._client.duration import Duration
from .._native import Op, describe_foreign_job
from .connection import Call, Connection, Endpoint, TimedCall, complete, in_any_session, within
from .job import Job, check_id
from .job_info import JobCounts, JobInfo, JobState, to_job_info
from .task import RemoteTask

if TYPE_CHECKING:
    from ..testing._queue import RecordingQueue

_PAGE = 100
_MAX_PAGE = 1_000


class Query(NamedTuple):
    """Selects a page of jobs. The fields are the arguments of ``app_jobs``."""

    state: str
    names: list[str]
    after: str
    limit: int
    newest_first: bool
    workflow: str = ""


class Management:
    """The part of :class:`App` that manages jobs. Each method has a form for asyncio."""

    root: str
    _connection: Connection
    _test_queue: RecordingQueue | None

    def jobs(
        self,
        state: JobState | None = None,
        task: RemoteTask[..., Any] | str | None = None,
        *,
        workflow: Job[Any] | str | None = None,
        after: str | None = None,
        limit: int = _PAGE,
        newest_first: bool = False,
        timeout: Duration | None = None,
    ) -> list[JobInfo]:
        """Returns a page of jobs in the order of submission. Only the last page is short.

        The pages list every job that matches throughout the listing, or the call fails with
        ``CONNECTION_LOSS``. On Apache ZooKeeper, it downloads the arguments of every job that it
        examines.

        :param state: Selects the jobs in this state.
        :param task: Selects the jobs of this task, or of the task with this name.
        :param workflow: Selects this job, or the job with this ID, and the others that
            :meth:`Job.workflow` counts. Each page reads all of them. If the job does not exist, the
            call raises :class:`NoNodeError`.
        :param after: The ID of the last job on the previous page.
        :param limit: The size of the page, at most 1,000.
        :param newest_first: Whether to reverse the order.
        """
        query = _query(state, task, after, limit, newest_first)
        return complete(self._jobs(self._endpoint.call_blocking, query, workflow, timeout))

    async def jobs_async(
        self,
        state: JobState | None = None,
        task: RemoteTask[..., Any] | str | None = None,
        *,
        workflow: Job[Any] | str | None = None,
        after: str | None = None,
        limit: int = _PAGE,
        newest_first: bool = False,
        timeout: Duration | None = None,
    ) -> list[JobInfo]:
        """Returns a page of jobs. See :meth:`jobs`."""
        query = _query(state, task, after, limit, newest_first)
        return await self._jobs(self._endpoint.call_async, query, workflow, timeout)

    def counts(self, timeout: Duration | None = None) -> JobCounts:
        """Returns the number of jobs in each state. This reads the unfinished and failed jobs.

        On Apache ZooKeeper, the call also downloads the arguments of the jobs that it examines, and
        limits each sample to about 64 MiB.
        """
        return complete(self._counts(self._endpoint.call_blocking, timeout))

    async def counts_async(self, timeout: Duration | None = None) -> JobCounts:
        """Returns the number of jobs in each state. See :meth:`counts`."""
        return await self._counts(self._endpoint.call_async, timeout)

    def pause(self, timeout: Duration | None = None) -> None:
        """Stops giving jobs to all workers. Running jobs continue, and new jobs are accepted."""
        complete(self._set_paused(self._endpoint.call_blocking, True, timeout))

    async def pause_async(self, timeout: Duration | None = None) -> None:
        """Pauses the application. See :meth:`pause`."""
        await self._set_paused(self._endpoint.call_async, True, timeout)

    def resume(self, timeout: Duration | None = None) -> None:
        """Gives jobs to workers again after :meth:`pause`."""
        complete(self._set_paused(self._endpoint.call_blocking, False, timeout))

    async def resume_async(self, timeout: Duration | None = None) -> None:
        """Resumes the application. See :meth:`resume`."""
        await self._set_paused(self._endpoint.call_async, False, timeout)

    @property
    def _endpoint(self) -> Endpoint:
        return self._test_queue or self._connection

    async def _run(self, call: Call, timeout: Duration | None, verb: str, *arguments: Any) -> Any:
        return await in_any_session(within(call, timeout), Op.recipe(verb, self.root, *arguments))

    async def _jobs(
        self, call: Call, query: Query, workflow: Job[Any] | str | None, timeout: Duration | None
    ) -> list[JobInfo]:
        timed_call = within(call, timeout)
        if workflow is not None:
            query = query._replace(workflow=await self._own_id(timed_call, workflow))
        op = Op.recipe("app_jobs", self.root, *query)
        return [to_job_info(it) for it in await in_any_session(timed_call, op)]

    async def _own_id(self, call: TimedCall, job: object) -> str:
        """Returns the ID of a job. Rejects a job of another queue, whose ID means nothing here."""
        if isinstance(job, str):
            return check_id(job)
        if not isinstance(job, Job):
            raise TypeError(f"workflow must be a job or its ID, not {type(job).__name__}")
        if job._origin != self._endpoint.identify(self.root):
            raise ValueError(f"workflow: {describe_foreign_job(job.id, job._root, self.root)}")
        await job._check_task(call)
        return job.id

    async def _counts(self, call: Call, timeout: Duration | None) -> JobCounts:
        [description] = await self._run(call, timeout, "app_counts")
        return JobCounts(**json.loads(description))

    async def _set_paused(self, call: Call, is_paused: bool, timeout: Duration | None) -> None:
        await self._run(call, timeout, "app_pause" if is_paused else "app_resume")


def _query(state: Any, task: object, after: str | None, limit: int, newest_first: bool) -> Query:
    if state not in (None, *(states := get_args(JobState))):
        raise ValueError(f"state is {state!r}, but must be one of {', '.join(states)}")
    if not isinstance(task, RemoteTask | str | None):
        raise TypeError(f"task must be a task or its name, not {type(task).__name__}")
    if not isinstance(limit, int) or not 1 <= limit <= _MAX_PAGE:
        raise ValueError(f"limit is {limit!r}, but must be between 1 and {_MAX_PAGE}")
    names = task._names if isinstance(task, RemoteTask) else () if task is None else (task,)
    start = "" if after is None else check_id(after)
    return Query(state or "", list(names), start, limit, bool(newest_first))
