"""The methods of a task that pause, limit, count, find, retry and delete its jobs."""

from __future__ import annotations

import json
from abc import abstractmethod
from typing import TYPE_CHECKING, Any, Generic, TypeVar, get_args

from .._client.duration import Duration, to_milliseconds
from .connection import Call, complete
from .job import Job
from .job_info import JobCounts, JobState
from .options import to_integer

if TYPE_CHECKING:
    from .app import App

R = TypeVar("R")


class TaskManagement(Generic[R]):
    """The part of a task that manages its jobs, including those that have one of its aliases.

    Each method has a form for asyncio, and raises :class:`CallTimeoutError` after ``timeout``.
    A call that has changed only some of the jobs can be repeated.

    A call that changes many jobs can miss one that enters the selected state meanwhile. It skips
    the jobs whose ACL does not let the caller read them, although ``purge`` then fails with
    ``NO_AUTH`` after deleting the others.
    """

    name: str
    _app: App
    _names: tuple[str, ...]

    @abstractmethod
    def job(self, id: str) -> Job[R]:
        """Returns the job with this ID."""

    def pause(self, timeout: Duration | None = None) -> None:
        """Stops giving the task's jobs to workers. Running jobs continue, and new ones wait."""
        complete(self._manage(self._call_blocking, timeout, "pause"))

    async def pause_async(self, timeout: Duration | None = None) -> None:
        """Pauses the task. See :meth:`pause`."""
        await self._manage(self._call_async, timeout, "pause")

    def resume(self, timeout: Duration | None = None) -> None:
        """Gives the task's jobs to workers again after :meth:`pause`."""
        complete(self._manage(self._call_blocking, timeout, "resume"))

    async def resume_async(self, timeout: Duration | None = None) -> None:
        """Resumes the task. See :meth:`resume`."""
        await self._manage(self._call_async, timeout, "resume")

    def set_limit(
        self,
        max_running: int | None = None,
        *,
        max_starts: int | None = None,
        period: Duration | None = None,
        timeout: Duration | None = None,
    ) -> None:
        """Limits the task across all workers, including the jobs that are already waiting.

        The limit replaces that of an earlier call, and ``set_limit(None)`` removes it. The limits
        in the options of each job apply as well.

        The jobs of the task's aliases share the limit. A limit of 0 is rejected.

        :param max_running: The maximum number of jobs that run at the same time.
        :param max_starts: The maximum number of attempts that start within any ``period``.
        :param period: The period of ``max_starts``.
        """
        terms = self._limit_terms(max_running, max_starts, period)
        complete(self._manage(self._call_blocking, timeout, "limit", *terms))

    async def set_limit_async(
        self,
        max_running: int | None = None,
        *,
        max_starts: int | None = None,
        period: Duration | None = None,
        timeout: Duration | None = None,
    ) -> None:
        """Limits the task. See :meth:`set_limit`."""
        terms = self._limit_terms(max_running, max_starts, period)
        await self._manage(self._call_async, timeout, "limit", *terms)

    def counts(self, timeout: Duration | None = None) -> JobCounts:
        """Returns the number of the task's jobs in each state. This reads all jobs of the App.

        The counts are never estimates, and ``workers`` counts all workers.
        """
        return complete(self._counts(self._call_blocking, timeout))

    async def counts_async(self, timeout: Duration | None = None) -> JobCounts:
        """Counts the task's jobs. See :meth:`counts`."""
        return await self._counts(self._call_async, timeout)

    def find(self, key: object, timeout: Duration | None = None) -> Job[R] | None:
        """Returns the latest job that was submitted with ``key``, or ``None`` if none is kept.

        Like the result of a ``key`` function, the key is converted with :class:`str`.
        """
        return complete(self._find(self._call_blocking, timeout, key))

    async def find_async(self, key: object, timeout: Duration | None = None) -> Job[R] | None:
        """Returns the job with a key. See :meth:`find`."""
        return await self._find(self._call_async, timeout, key)

    def purge(
        self, state: JobState, timeout: Duration | None = None, *, error_type: str | None = None
    ) -> int:
        """Deletes the task's jobs in ``state``, frees their keys, and returns their number.

        The jobs are deleted permanently, and ``on_failure`` is not submitted for them. A job that
        still needs one of them fails.

        A call that waits for a purged job fails with ``NO_NODE``, and the jobs that have failed
        because of it stay failed. A running handler is notified as after a cancellation, and its
        outcome is discarded. Its job keeps its limits until the handler has ended.

        :param error_type: Selects only the jobs with this :attr:`JobInfo.error_type`.
        """
        return complete(self._purge(self._call_blocking, timeout, state, error_type))

    async def purge_async(
        self, state: JobState, timeout: Duration | None = None, *, error_type: str | None = None
    ) -> int:
        """Deletes the task's jobs in one state. See :meth:`purge`."""
        return await self._purge(self._call_async, timeout, state, error_type)

    def retry_failed(
        self, *, error_type: str | None = None, timeout: Duration | None = None
    ) -> int:
        """Retries the task's failed jobs like :meth:`Job.retry`, and returns how many it retried.

        Cancelled jobs are left out. The jobs are retried together, so a job that needs several of
        them does not fail again in between.

        :param error_type: Selects only the jobs with this :attr:`JobInfo.error_type`.
        """
        return complete(self._change(self._call_blocking, timeout, "retry", error_type))

    async def retry_failed_async(
        self, *, error_type: str | None = None, timeout: Duration | None = None
    ) -> int:
        """Retries the task's failed jobs. See :meth:`retry_failed`."""
        return await self._change(self._call_async, timeout, "retry", error_type)

    def run_delayed(self, *, error_type: str | None = None, timeout: Duration | None = None) -> int:
        """Calls :meth:`Job.run_now` for the task's delayed jobs, and returns their number.

        :param error_type: Selects only the jobs whose last attempt failed with this
            :attr:`JobInfo.error_type`.
        """
        return complete(self._change(self._call_blocking, timeout, "run_delayed", error_type))

    async def run_delayed_async(
        self, *, error_type: str | None = None, timeout: Duration | None = None
    ) -> int:
        """Ends the delays of the task's jobs. See :meth:`run_delayed`."""
        return await self._change(self._call_async, timeout, "run_delayed", error_type)

    @property
    def _call_blocking(self) -> Call:
        return self._app._endpoint.call_blocking

    @property
    def _call_async(self) -> Call:
        return self._app._endpoint.call_async

    async def _manage(
        self, call: Call, timeout: Duration | None, verb: str, *arguments: Any
    ) -> Any:
        return await self._app._run(call, timeout, f"task_{verb}", list(self._names), *arguments)

    def _limit_terms(
        self, max_running: int | None, max_starts: int | None, period: Duration | None
    ) -> tuple[int, int, int]:
        """Converts the terms of a limit. The core takes 0 for none, and checks that they fit."""
        task = f"task {self.name}"
        return (
            0 if max_running is None else _count(f"{task}: max_running", max_running),
            0 if max_starts is None else _count(f"{task}: max_starts", max_starts),
            0 if period is None else to_milliseconds(f"{task}: period", period),
        )

    async def _counts(self, call: Call, timeout: Duration | None) -> JobCounts:
        [description] = await self._manage(call, timeout, "counts")
        return JobCounts(**json.loads(description))

    async def _find(self, call: Call, timeout: Duration | None, key: object) -> Job[R] | None:
        if key is None or key == "":
            raise ValueError(f"task {self.name}: the key must not be {key!r}")
        id = await self._manage(call, timeout, "find", str(key))
        return None if id is None else self.job(id)

    async def _purge(
        self, call: Call, timeout: Duration | None, state: JobState, error_type: str | None
    ) -> int:
        if state not in (states := get_args(JobState)):
            raise ValueError(f"state is {state!r}, but must be one of {', '.join(states)}")
        return await self._change(call, timeout, "purge", error_type, state)

    async def _change(
        self, call: Call, timeout: Duration | None, verb: str, error_type: str | None, *leading: str
    ) -> int:
        """Runs an operation on many jobs, and returns how many it has changed."""
        if not isinstance(error_type, str | None):
            raise TypeError(f"error_type must be the name of a class as a str, not {error_type!r}")
        types = [] if error_type is None else [error_type]
        count: int = await self._manage(call, timeout, verb, *leading, types)
        return count


def _count(name: str, value: object) -> int:
    if not 1 <= (number := to_integer(name, value)) < 2**31:
        raise ValueError(f"{name} is {number}, but must be between 1 and {2**31 - 1}")
    return number
