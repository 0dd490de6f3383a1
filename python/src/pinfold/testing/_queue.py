"""Connects an application to the core's queue in memory, which replaces the servers in a test."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from .._app.app import App
from .._app.attempt import RunningTask
from .._app.connection import Call
from .._app.event_loop import to_thread
from .._app.job import Job, JobFailedError
from .._app.job_info import to_job_info
from .._app.json_form.failures import load_call
from .._app.json_form.output import Output, put_at
from .._app.json_form.signature import Signature, any_call
from .._app.management import Query
from .._app.task import Batch, RemoteTask
from .._native import MemoryQueue, Op
from .._recipes.tasks.failure import Declined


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


def now_ms() -> int:
    """Returns the time as the test sees it, which may have replaced the clock."""
    return int(time.time_ns()) // 1_000_000


class RecordingQueue:
    """Keeps the jobs of an application, and runs none of them."""

    _is_eager = False

    def __init__(self, app: App) -> None:
        self.app = app
        self.submitted: list[SubmittedJob] = []
        self.errors: dict[str, BaseException] = {}
        """The last exception of each job, or of the input that has made the job fail."""
        self._native = MemoryQueue(app.root, self._is_eager)
        self._records: dict[str, SubmittedJob] = {}
        self._running: dict[str, RunningTask] = {}

    @contextmanager
    def installed(self, callers_loop: asyncio.AbstractEventLoop | None) -> Iterator[None]:
        """Receives the application's jobs for the duration of the block."""
        previous, self.app._test_queue = self.app._test_queue, self
        try:
            yield
        finally:
            self.app._test_queue = previous

    def identify(self, root: str) -> object:
        """Returns a value that is equal for no other queue."""
        return self

    async def call_blocking(self, op: Op, timeout: float | None) -> Any:
        """Runs an operation and the jobs that it makes ready. The coroutine never suspends."""
        return await self._call(op, may_suspend=False)

    async def call_async(self, op: Op, timeout: float | None) -> Any:
        """Runs an operation and the jobs that it makes ready, on the caller's event loop."""
        return await self._call(op, may_suspend=True)

    submit_blocking, submit_async = call_blocking, call_async

    async def submit_all(self, call: Call, ops: Sequence[Op], timeout: float | None) -> list[Any]:
        """Runs the operations in turn, because none of them waits."""
        return [await call(op, timeout) for op in ops]

    async def submit(self, call: Call, op: Op, batch: Batch) -> list[Job[Any]]:
        """Runs a submission, and returns its jobs."""
        jobs = await self._call(op, call == self.call_async, batch)
        return [_MemoryJob(self, id, batch.task._signature, (), existed) for id, existed in jobs]

    def raise_first_failure(self) -> None:
        """Raises :class:`JobFailedError` if a job has failed, and has not been retried since."""
        op = Op.recipe("app_jobs", self.app.root, *Query("failed", [], "", 1, False))
        for reply in self._native.call(now_ms(), op):
            signature = Signature("", any_call)
            _MemoryJob(self, to_job_info(reply).id, signature).result()

    def job(self, id: str, signature: Signature, names: tuple[str, ...] = ()) -> Job[Any]:
        """Returns a job of this test, which must have one of ``names`` if there are any."""
        job = _MemoryJob(self, id, signature, names)
        self._native.call(now_ms(), job._op("confirm"))
        return job

    async def _call(self, op: Op, may_suspend: bool, batch: Batch | None = None) -> Any:
        """Applies an operation, and takes the steps that the core derives from it."""
        caller = self._native.for_caller()
        reply = caller.call(now_ms(), op)
        while found := caller.next_step(now_ms()):
            step, payload = json.loads(found[0]), found[1]
            match step["step"]:
                case "stored" if batch and step["call"] is not None:
                    self._record(step, payload, batch.task, batch.outputs[step["call"]])
                case "stored":
                    task = self.app._task_named(step["name"])
                    self._record(step, payload, task, {})
                case "ready":
                    if batch:
                        # As with a worker, the submission ends before the job starts.
                        batch.submission.close()
                    await self._run(caller, step["job"], step["name"], may_suspend)
                case "dead":
                    if running := self._running.get(step["job"]):
                        running._cancel(step["reason"])
                    if step["input"] in self.errors:
                        self.errors[step["job"]] = self.errors[step["input"]]
                case "submitted":
                    reply = zip(step["jobs"], step["existed"], strict=True)
        return reply

    async def _run(self, caller: MemoryQueue, id: str, name: str, may_suspend: bool) -> None:
        """Runs one attempt of a job. Only an eager queue is asked to."""
        raise NotImplementedError

    def _record(
        self,
        step: Mapping[str, Any],
        payload: bytes,
        task: RemoteTask[..., Any],
        outputs: Mapping[str, Output],
    ) -> None:
        """Lists a job that has been stored, in place of the one that it has replaced."""
        data, pending = load_call(payload), set(step["pending"])
        for pointer, output in outputs.items():
            if output._job.id in pending:
                put_at(data, pointer, output)
        try:
            (args, kwargs), _ = task._signature.decode_arguments(data)
        except Declined:
            # The result of an input does not fit. That fails the job, not its submission.
            args, kwargs = data.get("args", ()), data.get("kwargs", {})
        record = SubmittedJob(
            id=step["job"],
            name=task.name,
            args=tuple(args),
            kwargs=dict(kwargs),
            metadata=step["metadata"],
            options=dict(task._options),
        )
        if replaced := self._records.get(record.id):
            # The test may have cleared the list.
            with suppress(ValueError):
                self.submitted.remove(replaced)
        self._records[record.id] = record
        self.submitted.append(record)


class _MemoryJob(Job[Any]):
    """A job whose error has the handler's own exception as its cause."""

    def __init__(
        self,
        queue: RecordingQueue,
        id: str,
        signature: Signature,
        names: tuple[str, ...] = (),
        existed: bool = False,
    ) -> None:
        super().__init__(queue, queue.app.root, id, signature, names, existed)
        self._errors = queue.errors

    def _failed(self, job: dict[str, str]) -> JobFailedError:
        error = super()._failed(job)
        if error.cause != "cancelled":
            error.__cause__ = self._errors.get(self.id, error.__cause__)
        return error


class Mode:
    """A context manager for ``with`` or ``async with``, whose value lists the submitted jobs."""

    def __init__(self, app: App, kind: type[RecordingQueue], is_strict: bool = False) -> None:
        if not isinstance(app, App):
            raise TypeError(f"app must be a pinfold.App, not {type(app).__name__}")
        if not isinstance(is_strict, bool):
            raise TypeError(f"strict must be a bool, not {type(is_strict).__name__}")
        self._app, self._kind, self._stack = app, kind, ExitStack()
        self._is_strict = is_strict

    def _enter(self, callers_loop: asyncio.AbstractEventLoop | None) -> list[SubmittedJob]:
        queue = self._queue = self._kind(self._app)
        self._stack.enter_context(queue.installed(callers_loop))
        return queue.submitted

    def _check(self) -> None:
        if self._is_strict:
            self._queue.raise_first_failure()

    def __enter__(self) -> list[SubmittedJob]:
        return self._enter(None)

    def __exit__(self, kind: object = None, *_: object) -> None:
        with self._stack:
            if kind is None:
                self._check()

    async def __aenter__(self) -> list[SubmittedJob]:
        return await to_thread(self._enter, asyncio.get_running_loop())

    async def __aexit__(self, kind: object = None, *_: object) -> None:
        await to_thread(self.__exit__, kind)
