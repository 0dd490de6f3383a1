"""A job that exists only in the memory of a test."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Literal

from .._app.attempt import RunningTask
from .._app.job import Job, JobFailedError, JsonData
from .._app.json_form.signature import Signature
from .._app.json_form.values import load
from .._vocabulary import CallTimeoutError, TaskStatus


@dataclass
class JobState:
    """The state of a job, which the servers would otherwise store."""

    id: str
    name: str
    waits_for: str
    state: Literal["waiting", "assigned", "done", "dead"] = "waiting"
    attempt: int = 1
    cause: Literal["", "failed", "cancelled"] = ""
    reason: str = ""
    trace: str = ""
    error: BaseException | None = None
    result: bytes = b""
    progress: bytes = b"null"
    running: RunningTask | None = None

    def report(self, progress: bytes) -> None:
        self.progress = progress


class MemoryJob(Job[Any]):
    """A job whose methods never wait, because no worker can change its state later."""

    def __init__(self, root: str, stored: JobState, signature: Signature) -> None:
        self.id, self._root, self._stored, self._signature = stored.id, root, stored, signature

    def result(self, timeout: float | None = None) -> Any:
        job = self._stored
        if job.state == "done":
            return self._signature.decode_result(job.result)
        if job.state != "dead":
            raise CallTimeoutError(f"job {job.id} has not finished: {job.waits_for}")
        outcome = "was cancelled" if job.cause == "cancelled" else "failed"
        message = f"job {job.id} of task {job.name} {outcome}: {job.reason}"
        error = JobFailedError(message.removesuffix(": "))
        error.cause, error.reason, error.trace = job.cause, job.reason, job.trace
        raise error from job.error

    def status(self, timeout: float | None = None) -> TaskStatus:
        job = self._stored
        waits_for = job.waits_for if job.state == "waiting" else ""
        return TaskStatus.of((job.id, job.state, job.attempt, "", job.cause, job.reason, waits_for))

    def progress(self, timeout: float | None = None) -> JsonData:
        return load(self._stored.progress) if self._stored.state == "assigned" else None

    def cancel(self, reason: str = "", timeout: float | None = None) -> bool:
        job = self._stored
        if job.state in ("done", "dead"):
            return False
        job.state, job.cause, job.reason = "dead", "cancelled", reason
        if job.running is not None:
            job.running._cancel(reason)
        return True

    async def result_async(self, timeout: float | None = None) -> Any:
        return self.result()

    async def status_async(self, timeout: float | None = None) -> TaskStatus:
        return self.status()

    async def progress_async(self, timeout: float | None = None) -> JsonData:
        return self.progress()

    async def cancel_async(self, reason: str = "", timeout: float | None = None) -> bool:
        return self.cancel(reason)
