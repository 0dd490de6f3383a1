"""A job that exists only in the memory of a test."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from .._app.attempt import RunningTask
from .._app.connection import Call, TimedCall
from .._app.job import Job, JobFailedError, JsonData
from .._app.job_info import JobInfo, JobState, to_job_info
from .._app.json_form.output import put_at
from .._app.json_form.signature import Signature
from .._app.json_form.unset import load_marked
from .._app.json_form.values import load
from .._vocabulary import CallTimeoutError, TaskStatus

if TYPE_CHECKING:
    from ._queue import RecordingQueue


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass(eq=False)
class StoredJob:
    """The state of a job, which the servers would otherwise store."""

    id: str
    payload: bytes
    options: Mapping[str, Any]
    inputs: list[StoredJob]
    waits_for: str = "recording mode runs no jobs"
    state: Literal["waiting", "assigned", "done", "dead"] = "waiting"
    attempt: int = 1
    cause: Literal["", "failed", "cancelled"] = ""
    reason: str = ""
    trace: str = ""
    error: BaseException | None = None
    result: bytes = b""
    progress: bytes = b"null"
    running: RunningTask | None = None
    forward: StoredJob | None = None
    """The job whose output the handler has returned."""
    failed_input: StoredJob | None = None
    dependents: list[StoredJob] = field(default_factory=list)
    submitted_ms: int = field(default_factory=now_ms)
    started_ms: int = 0
    finished_ms: int = 0

    @property
    def name(self) -> str:
        return str(self.options["name"])

    @property
    def awaited(self) -> list[StoredJob]:
        return [self.forward] if self.forward else self.inputs

    @property
    def attempts(self) -> int:
        return 0 if self.running is None else self.running.attempt

    def report(self, progress: bytes) -> None:
        self.progress = progress

    def fill_in(self) -> Any:
        """Returns the payload as data, with the result of each input that is done in its place."""
        data, by_id = load_marked(self.payload), {it.id: it for it in self.inputs}
        for pointer, output in self.options.get("inputs", {}).items():
            source = by_id[output._job.id]
            put_at(data, pointer, load_marked(source.result) if source.state == "done" else output)
        return data

    def describe_wait(self) -> str:
        blocker = next((it for it in self.awaited if it.state != "done"), None)
        return f"the task waits for input {blocker.id}" if blocker else self.waits_for

    def public_state(self) -> JobState:
        if self.state == "dead":
            return "cancelled" if self.cause == "cancelled" else "failed"
        if self.state != "waiting":
            return "done" if self.state == "done" else "running"
        if any(it.state != "done" for it in self.awaited):
            return "blocked"
        return "delayed" if not self.started_ms and self._due_ms() > now_ms() else "waiting"

    def _due_ms(self) -> int:
        delay = self.options.get("delay_ms", 0)
        return int(max(delay and self.submitted_ms + delay, self.options.get("not_before_ms", 0)))

    def describe(self) -> tuple[dict[str, Any], bytes]:
        """Returns what ``task_queue_find`` returns for a job on the servers."""
        is_done = self.state == "done"
        details = {
            "name": self.name,
            "state": self.state,
            "metadata": self.options.get("metadata", {}),
            "attempts": self.attempts,
            "worker": "eager",
            "reason": "" if is_done else self.reason,
            "trace": self.trace,
            "submitted_ms": self.submitted_ms,
            "started_ms": self.started_ms,
            "ended_ms": self.finished_ms,
        }
        return details, self.result if is_done else self.payload

    def info(self) -> JobInfo:
        is_waiting, has_failure = self.state == "waiting", self.state != "done"
        description = {
            "id": self.id,
            "name": self.name,
            "state": self.public_state(),
            "inputs": [it.id for it in self.awaited if self.state != "done"],
            "attempts": self.attempts,
            "worker": "",
            "submitted_ms": self.submitted_ms,
            "due_ms": self._due_ms() if is_waiting else 0,
            "started_ms": self.started_ms,
            "finished_ms": self.finished_ms,
            "cause": (has_failure and self.cause) or None,
            "reason": self.reason if has_failure else "",
            "trace": self.trace if has_failure else "",
            "waits_for": self.describe_wait() if is_waiting else "",
            "metadata": dict(self.options.get("metadata", {})),
        }
        return to_job_info((json.dumps(description), self.payload))


class MemoryJob(Job[Any]):
    """A job whose methods never wait, because no worker can change its state later."""

    def __init__(self, queue: RecordingQueue, id: str, signature: Signature) -> None:
        super().__init__(queue.app._connection, queue.app.root, id, signature)
        self._queue = queue

    @property
    def _stored(self) -> StoredJob:
        return self._queue.find(self.id)

    @property
    def _origin(self) -> object:
        return self._queue

    async def _result(self, call: Call, timeout: float | None) -> Any:
        job = self._stored
        if job.state == "done":
            return self._signature.decode_result(job.result)
        if job.state != "dead":
            raise CallTimeoutError(f"job {job.id} has not finished: {job.describe_wait()}")
        outcome = "was cancelled" if job.cause == "cancelled" else "failed"
        message = f"job {job.id} of task {job.name} {outcome}: {job.reason}"
        error = JobFailedError(message.removesuffix(": "))
        error.cause, error.reason, error.trace = job.cause, job.reason, job.trace
        raise error from job.error

    async def _status(self, call: TimedCall) -> TaskStatus:
        job = self._stored
        waits_for = job.describe_wait() if job.state == "waiting" else ""
        return TaskStatus.of((job.id, job.state, job.attempt, "", job.cause, job.reason, waits_for))

    async def _info(self, call: TimedCall) -> JobInfo:
        return self._stored.info()

    async def _progress(self, call: TimedCall) -> JsonData:
        return load(self._stored.progress) if self._stored.state == "assigned" else None

    async def _next_progress(self, call: TimedCall, after: str) -> tuple[str, JsonData] | None:
        if (job := self._stored).state not in ("done", "dead"):
            raise CallTimeoutError(f"job {job.id} has not finished: {job.describe_wait()}")
        return None

    async def _change(self, call: Call, timeout: float | None, verb: str, *arguments: str) -> bool:
        is_changed: bool = await getattr(self._queue, verb)(call, self._stored, *arguments)
        return is_changed
