"""A queue in memory, which replaces the servers of an application during a test."""

from __future__ import annotations

import asyncio
import threading
from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any, get_args

from .._app.app import App
from .._app.connection import Call
from .._app.job import Job
from .._app.job_info import JobCounts, JobInfo, JobState
from .._app.json_form.signature import Signature
from .._app.json_form.values import dump
from .._app.management import Query
from .._app.task import RemoteTask
from .._native import check_task_options
from .._recipes.tasks.queue import submit_options
from .._vocabulary import InvalidArgumentError, NoNodeError
from ._job import MemoryJob, StoredJob, now_ms


@dataclass(frozen=True, kw_only=True)
class SubmittedJob:
    """One job that the application has submitted during a test."""

    id: str
    """The ID of the job, which :meth:`App.job` accepts during the test."""
    name: str
    """The name of the task."""
    args: tuple[Any, ...]
    """The positional arguments, as the handler would receive them. The output of a job that is not
    done stays a placeholder."""
    kwargs: Mapping[str, Any]
    """The keyword arguments, as the handler would receive them."""
    metadata: Mapping[str, str]
    """The metadata, including what the ``on_submit`` hooks have added."""
    options: Mapping[str, Any]
    """The options of the task's definition and of ``task.options``, such as ``delay``."""


class RecordingQueue:
    """Keeps the jobs of an application, and runs none of them."""

    def __init__(self, app: App) -> None:
        self.submitted: list[SubmittedJob] = []
        self.app = app
        self._lock = threading.Lock()
        self._jobs: dict[str, StoredJob] = {}
        self._count = 0
        self._by_key: dict[str, str] = {}
        self._is_paused = False

    @contextmanager
    def installed(self, callers_loop: asyncio.AbstractEventLoop | None) -> Iterator[None]:
        """Receives the application's jobs for the duration of the block."""
        previous, self.app._test_queue = self.app._test_queue, self
        try:
            yield
        finally:
            self.app._test_queue = previous

    async def submit(
        self, call: Call, task: RemoteTask[..., Any], batch: list[tuple[bytes, dict[str, Any]]]
    ) -> list[Job[Any]]:
        """Stores each job unless its key is in use. One invalid job rejects the whole batch."""
        for _, options in batch:
            self._inputs_of(options)
        jobs: list[Job[Any]] = []
        for payload, options in batch:
            id, job = self._store(task, payload, options)
            await self._advance(call, [job] if job else [])
            jobs.append(MemoryJob(self, id, task._signature))
        return jobs

    def _store(
        self, task: RemoteTask[..., Any], payload: bytes, options: Mapping[str, Any]
    ) -> tuple[str, StoredJob | None]:
        """Returns the ID that a submission gets, and the job if it is new or has been replaced."""
        metadata, key = options.get("metadata", {}), options.get("key")
        job = StoredJob("", payload, options, self._inputs_of(options))
        args, kwargs = task._signature.decode_arguments(job.fill_in())
        with self._lock:
            holder = self._jobs.get(self._by_key.get(key or "", ""))
            if holder and options.get("replace") and _is_unstarted(holder):
                holder.payload, holder.options, holder.inputs = payload, options, []
                job, holder.submitted_ms = holder, now_ms()
            elif holder and _keeps_key(holder, options):
                return holder.id, None
            else:
                job.id, self._count = f"t-{self._count:010}", self._count + 1
                self._jobs[job.id] = job
            if key:
                self._by_key[key] = job.id
            for source in job.inputs:
                source.dependents.append(job)
            record = SubmittedJob(
                id=job.id,
                name=task.name,
                args=tuple(args),
                kwargs=dict(kwargs),
                metadata=dict(metadata),
                options=dict(task._options),
            )
            if job is holder:
                self.submitted[:] = [it for it in self.submitted if it.id != job.id]
            self.submitted.append(record)
        return job.id, job

    def _inputs_of(self, options: Mapping[str, Any]) -> list[StoredJob]:
        """Returns the jobs that a submission depends on, and rejects what the servers reject."""
        ids = {it._job.id for it in options.get("inputs", {}).values()}
        ids.update(options.get("after", ()))
        # The core applies the same rules to `inputs` and `after`.
        plain = {**options, "after": list(ids)}
        plain.pop("inputs", None)
        check_task_options(self.app.root, b"", *submit_options(plain))
        if missing := [id for id in ids if id not in self._jobs]:
            raise InvalidArgumentError(f"input {min(missing)} does not exist or has expired")
        return [self._jobs[id] for id in sorted(ids)]

    async def _advance(self, call: Call, jobs: Sequence[StoredJob]) -> None:
        """Takes waiting jobs as far as they can go, followed by the jobs that depend on them."""
        todo = deque(jobs)
        while todo:
            if (job := todo.popleft()).state == "waiting":
                await self._step(call, job)
                if job.state in ("done", "dead") and not job.finished_ms:
                    todo.extend(self._finish(job))

    async def _step(self, call: Call, job: StoredJob) -> None:
        if not job.forward and not self._is_paused and all(it.state == "done" for it in job.inputs):
            await self._process(call, job)
        if job.state != "waiting":
            return
        if job.forward and job.forward.state == "done":
            job.state, job.result = "done", job.forward.result
        elif failed := next((it for it in job.awaited if it.state == "dead"), None):
            job.state, job.failed_input = "dead", failed
            job.trace, job.error = failed.trace, failed.error
            job.cause = failed.cause if job.forward else "failed"
            is_copy = job.forward and not failed.failed_input
            job.reason = failed.reason if is_copy else _blame(failed)

    def _finish(self, job: StoredJob) -> list[StoredJob]:
        """Records the end of a job, and returns the jobs that can now continue."""
        job.finished_ms = now_ms()
        if job.state != "dead" or not (name := job.options.get("on_failure")):
            return job.dependents
        failure = {"id": job.id, "name": job.name, "cause": job.cause, "reason": job.reason}
        payload = dump({"args": [{**failure, "attempts": job.attempts}]})
        task = self.app._tasks.get(name) or self.app.remote(name)
        options = {"name": name, "metadata": job.options.get("metadata", {})}
        return [*job.dependents, self.find(self._store(task, payload, options)[0])]

    async def _process(self, call: Call, job: StoredJob) -> None:
        """Does whatever the mode does with a job whose inputs are done."""

    async def cancel(self, call: Call, job: StoredJob, reason: str) -> bool:
        """Cancels an unfinished job."""
        if job.state in ("done", "dead"):
            return False
        job.state, job.cause, job.reason = "dead", "cancelled", reason
        if job.running is not None:
            job.running._cancel(reason)
        await self._advance(call, self._finish(job))
        return True

    async def retry(self, call: Call, job: StoredJob) -> bool:
        """Revives a failed job, and the jobs that failed because of it."""
        if job.state != "dead":
            return False
        revived, job.forward = [job], None
        for each in revived:
            each.state, each.attempt, each.finished_ms, each.failed_input = "waiting", 1, 0, None
            each.running, each.error = each.running if each.forward else None, None
            revived += dict.fromkeys(it for it in each.dependents if it.failed_input is each)
        await self._advance(call, revived)
        return True

    async def forget(self, call: Call, job: StoredJob) -> bool:
        """Deletes a finished job."""
        return job.state in ("done", "dead") and self._jobs.pop(job.id) is job

    async def set_paused(self, call: Call, is_paused: bool) -> None:
        """Pauses or resumes the queue."""
        was_paused, self._is_paused = self._is_paused, is_paused
        if was_paused and not is_paused:
            await self._advance(call, list(self._jobs.values()))

    def jobs(self, query: Query) -> list[JobInfo]:
        """Returns a page of jobs."""
        state, names, after, limit, newest_first = query
        page = [
            it
            for it in list(self._jobs.values())[:: -1 if newest_first else 1]
            if (not after or (it.id < after if newest_first else it.id > after))
            and (not names or it.name in names)
            and state in ("", it.public_state())
        ]
        return [it.info() for it in page[:limit]]

    def counts(self) -> JobCounts:
        """Returns the number of jobs in each state."""
        counted = Counter(it.public_state() for it in list(self._jobs.values()))
        states = {state: counted[state] for state in get_args(JobState)}
        return JobCounts(**states, workers=0, is_paused=self._is_paused, is_estimate=False)

    def find(self, id: str) -> StoredJob:
        """Returns the state of a job of this test."""
        if id not in self._jobs:
            raise NoNodeError(f"job {id} does not exist: it was not submitted during this test")
        return self._jobs[id]

    def find_by_key(self, key: str) -> StoredJob | None:
        """Returns the job that has ``key``, if there is one."""
        return self._jobs.get(self._by_key.get(key, ""))

    def job(self, id: str, signature: Signature, names: Sequence[str] = ()) -> Job[Any]:
        """Returns a job of this test, which must have one of ``names`` if there are any."""
        if self.find(id).name not in names and names:
            raise NoNodeError(f"job {id} is not a job of task {names[0]}")
        return MemoryJob(self, id, signature)


def _is_unstarted(job: StoredJob) -> bool:
    return job.state == "waiting" and job.running is None


def _keeps_key(job: StoredJob, options: Mapping[str, Any]) -> bool:
    """Returns whether ``job`` prevents a submission with its key from creating another job."""
    until = options.get("key_until", "started" if options.get("replace") else "deleted")
    is_finished = job.state in ("done", "dead")
    return _is_unstarted(job) if until == "started" else until == "deleted" or not is_finished


def _blame(failed: StoredJob) -> str:
    """Returns the reason of a job whose input has failed."""
    first = failed
    while first.failed_input:
        first = first.failed_input
    outcome = "was cancelled" if first.cause == "cancelled" else "failed"
    reason = f"input {first.id} {outcome}: {first.reason}".removesuffix(": ")
    return reason if first is failed else f"input {failed.id} failed because {reason}"


class Mode:
    """A context manager for ``with`` or ``async with``, whose value lists the submitted jobs."""

    def __init__(self, app: App, kind: type[RecordingQueue]) -> None:
        if not isinstance(app, App):
            raise TypeError(f"app must be a pinfold.App, not {type(app).__name__}")
        self._app, self._kind, self._stack = app, kind, ExitStack()

    def _enter(self, callers_loop: asyncio.AbstractEventLoop | None) -> list[SubmittedJob]:
        queue = self._kind(self._app)
        self._stack.enter_context(queue.installed(callers_loop))
        return queue.submitted

    def __enter__(self) -> list[SubmittedJob]:
        return self._enter(None)

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    async def __aenter__(self) -> list[SubmittedJob]:
        return await asyncio.to_thread(self._enter, asyncio.get_running_loop())

    async def __aexit__(self, *_: object) -> None:
        await asyncio.to_thread(self._stack.close)
