"""Converts between Django's task results and Pinfold's jobs.

The payload of a job holds the arguments, and its metadata the other fields of Django's task. The
result repeats the arguments, because Pinfold does not keep the payload of a finished job.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timezone
from traceback import format_exception
from typing import Any, TypeAlias

from django.conf import settings
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.base import TaskError

from ._outbox import Row

AnyTask: TypeAlias = "Task[..., Any]"
AnyResult: TypeAlias = "TaskResult[..., Any]"

_STATUSES = {
    "waiting": TaskResultStatus.READY,
    "assigned": TaskResultStatus.RUNNING,
    "done": TaskResultStatus.SUCCESSFUL,
    "dead": TaskResultStatus.FAILED,
}


def metadata_of(result: AnyResult) -> dict[str, str]:
    """Returns the metadata from which :func:`restore` rebuilds the ID and the task."""
    task = result.task
    metadata = {
        "django.id": result.id,
        "django.queue": task.queue_name,
        "django.priority": str(int(task.priority)),
    }
    if task.run_after is not None:
        metadata["django.run_after"] = task.run_after.isoformat()
    return metadata


def stamp_enqueued(result: AnyResult) -> dict[str, str]:
    """Sets ``enqueued_at``, and returns the metadata from which :func:`restore` reads it."""
    milliseconds = time.time_ns() // 1_000_000
    update(result, enqueued_at=to_datetime(milliseconds))
    return {"django.enqueued_ms": str(milliseconds)}


def new_result(task: AnyTask, id: str, args: Any, kwargs: Any) -> AnyResult:
    """Returns the result of a call that has not been stored or run."""
    return TaskResult(
        task=task,
        id=id,
        status=TaskResultStatus.READY,
        enqueued_at=None,
        started_at=None,
        last_attempted_at=None,
        finished_at=None,
        args=list(args),
        kwargs=kwargs,
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )


def restore(
    task: AnyTask,
    backend: str,
    metadata: Mapping[str, str],
    submitted_ms: int,
    call: Mapping[str, Any],
) -> AnyResult:
    """Returns the result of a call as it was when it was stored."""
    run_after = metadata.get("django.run_after")
    fields: dict[str, Any] = {
        "backend": backend,
        "queue_name": metadata.get("django.queue", task.queue_name),
        "priority": int(metadata.get("django.priority", task.priority)),
        "run_after": datetime.fromisoformat(run_after) if run_after else None,
    }
    # Django validates each new task, which costs more than a short job.
    if run_after or any(getattr(task, name) != value for name, value in fields.items()):
        task = replace(task, **fields)
    id = metadata.get("django.id", "")
    # The arguments are JSON data already, which Django would convert again item by item.
    result = new_result(task, id, (), {})
    update(result, args=list(call.get("args", ())), kwargs=call.get("kwargs", {}))
    update(result, enqueued_at=to_datetime(int(metadata.get("django.enqueued_ms", submitted_ms))))
    return result


def update(result: AnyResult, **fields: object) -> None:
    """Sets fields of a result, which is frozen for everyone but its backend."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def record_attempts(result: AnyResult, count: int, worker: str, at: datetime | None) -> None:
    """Records that ``count`` attempts have started. Only the last one's worker is known."""
    if count > 0:
        workers = [""] * (count - 1) + [worker]
        update(result, worker_ids=workers, started_at=at, last_attempted_at=at)


def from_job(task: AnyTask, backend: str, job: Mapping[str, Any], data: bytes) -> AnyResult:
    """Converts the reply of ``app_find``."""
    call, status = json.loads(data), _STATUSES[job["state"]]
    result = restore(task, backend, job["metadata"], job["submitted_ms"], call)
    update(
        result,
        status=status,
        finished_at=to_datetime(job["ended_ms"]),
        _return_value=call.get("value"),
    )
    record_attempts(result, job["attempts"], job["worker"], to_datetime(job["started_ms"]))
    if job["reason"] or status == TaskResultStatus.FAILED:
        path = _exception_path(job["reason"], job["trace"])
        traceback = job["trace"] or job["reason"]
        result.errors.append(TaskError(exception_class_path=path, traceback=traceback))
    return result


def from_row(task: AnyTask, backend: str, row: Row) -> AnyResult:
    """Returns the result of a call that is still in the outbox."""
    result = restore(task, backend, row.metadata, 0, row.call)
    if row.error is not None:
        update(result, status=TaskResultStatus.FAILED)
        path = "pinfold.InvalidArgumentError"
        result.errors.append(TaskError(exception_class_path=path, traceback=row.error))
    return result


def to_task_error(error: BaseException) -> TaskError:
    """Describes an exception for the ``errors`` of a result."""
    path = f"{type(error).__module__}.{type(error).__qualname__}"
    return TaskError(exception_class_path=path, traceback="".join(format_exception(error)))


def to_datetime(milliseconds: float | None) -> datetime | None:
    """Converts a Unix time to the kind of ``datetime`` that ``USE_TZ`` selects."""
    if not milliseconds:
        return None
    return datetime.fromtimestamp(milliseconds / 1000, timezone.utc if settings.USE_TZ else None)


def _exception_path(reason: str, trace: str) -> str:
    """Returns the import path of the exception class that ended an attempt.

    The reason starts with the name of the class, and the traceback adds its module. A crash, a time
    limit and a cancellation have no exception.
    """
    name, _, message = reason.partition(": ")
    headline = rf"^([ |]*)((?:[\w<>]+\.)*{re.escape(name)})(?:: |$)"

    def likelihood(found: re.Match[str]) -> tuple[bool, bool]:
        # A message or a note can look like this line, but it rarely follows an indented frame.
        previous = trace[: found.start()].removesuffix("\n").rpartition("\n")[2]
        has_message = trace.startswith(message.partition("\n")[0], found.end())
        return has_message, previous.startswith(f"{found[1]}  ")

    # Of two chained exceptions, the later one has ended the attempt.
    candidates = reversed(list(re.finditer(headline, trace, re.MULTILINE)))
    if not trace or (best := max(candidates, key=likelihood, default=None)) is None:
        return "pinfold.JobFailedError"
    return best[2] if "." in best[2] else f"builtins.{best[2]}"
