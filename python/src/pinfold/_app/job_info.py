"""The records that describe an application's jobs."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, ClassVar, Literal, TypeAlias

from .._native import error_type_of
from .json_form.standard import STANDARD_PREFIX, without_standard_marks
from .json_form.values import MismatchError, contains, decode_payload, load

JobState: TypeAlias = Literal[
    "waiting", "delayed", "blocked", "running", "done", "failed", "cancelled"
]
"""The state of a job. A blocked job waits for another job."""


class _Unset(str):
    """The default of an :class:`_ErrorType`."""


class _ErrorType:
    """An attribute for the type of an exception. Until it is set, the core derives the type from
    ``cause`` and ``reason``, as it does for a stored record that has no type."""

    def __get__(self, failure: Any, owner: type | None = None) -> str:
        # A dataclass reads its default from the class.
        if failure is None:
            return _Unset()
        name: str | None = vars(failure).get("error_type")
        return error_type_of(failure.cause or "", failure.reason) if name is None else name

    def __set__(self, failure: object, name: str) -> None:
        if not isinstance(name, _Unset):
            vars(failure)["error_type"] = name


ERROR_TYPE: Any = _ErrorType()


@dataclass(frozen=True, kw_only=True)
class JobFailure:
    """A job that has failed or was cancelled, as ``on_failure`` and :attr:`Job.outcome` pass it."""

    _skips_unknown_fields: ClassVar[bool] = True

    id: str
    """The ID of the job that has failed."""
    name: str
    """The name of its task."""
    cause: str
    """``failed``, ``vanished``, ``deadline`` or ``cancelled``."""
    reason: str
    """The reason for the failure, such as ``ValueError: no such customer``."""
    attempts: int
    """The number of attempts."""
    error_type: str = ERROR_TYPE
    """The name of the exception's class, or an empty string if there was no exception."""


@dataclass(frozen=True, kw_only=True)
class JobInfo:
    """A job at one moment. Times are in UTC and on the servers' clock."""

    id: str
    """The ID of the job."""
    name: str
    """The name of its task."""
    state: JobState
    """The state of the job."""
    args: tuple[Any, ...] | None
    """The positional arguments as JSON data, with ``None`` in place of each output. A job that is
    done keeps its arguments only if they take at most 256 bytes. Otherwise this is ``None``."""
    kwargs: Mapping[str, Any] | None
    """The keyword arguments, under the same conditions as :attr:`args`."""
    inputs: tuple[str, ...]
    """The IDs of the jobs that this job depends on. A job that is done does not keep them."""
    attempts: int
    """The number of attempts that have started."""
    worker: str
    """The ID of the worker that has the job or has finished it, or an empty string."""
    submitted_at: datetime | None
    """The time of submission."""
    due_at: datetime | None
    """The time at which the delay or backoff of a job that is not running ends."""
    started_at: datetime | None
    """The time at which a worker received the latest attempt."""
    finished_at: datetime | None
    """The time at which the job was done, failed or was cancelled."""
    cause: str | None
    """The cause of the last failure, as in :class:`JobFailure`. A job that is done has none."""
    reason: str
    """The reason for the last failure, or an empty string."""
    trace: str = field(repr=False)
    """The traceback of the last exception, or an empty string."""
    waits_for: str
    """Why the job has not started, if that is known. :meth:`App.jobs` leaves it empty."""
    metadata: Mapping[str, str]
    """The strings that the ``metadata`` option and the ``on_submit`` hooks have set."""
    error_type: str = ERROR_TYPE
    """The name of the last exception's class, or an empty string if there was none."""


@dataclass(frozen=True, kw_only=True)
class JobCounts:
    """The number of jobs in each state. Finished jobs count for as long as they are kept."""

    waiting: int
    delayed: int
    blocked: int
    running: int
    done: int
    failed: int
    cancelled: int
    workers: int
    """The number of registered workers."""
    is_paused: bool
    """Whether the application is paused or, in the counts of a task, whether that task is."""
    is_estimate: bool
    """Whether the queue is so long that jobs were divided among states according to a sample."""


@dataclass(frozen=True, kw_only=True)
class WorkflowCounts:
    """The number of jobs in each state, among a job and all the jobs that it waits for."""

    waiting: int
    delayed: int
    blocked: int
    running: int
    done: int
    failed: int
    cancelled: int


def to_job_info(reply: tuple[str, bytes | None]) -> JobInfo:
    """Converts the description and the payload that the core returns for a job."""
    description, payload = reply
    job, (args, kwargs) = json.loads(description), to_arguments(payload)
    for name in ("submitted", "due", "started", "finished"):
        job[f"{name}_at"] = to_time(job.pop(f"{name}_ms"))
    return JobInfo(**job | {"args": args, "kwargs": kwargs, "inputs": tuple(job["inputs"])})


def to_arguments(payload: bytes | None) -> tuple[tuple[Any, ...] | None, dict[str, Any] | None]:
    """Returns the positional and the keyword arguments in a payload, if it is a call."""
    # The lower layer can submit any payload.
    with suppress(MismatchError, TypeError, AttributeError):
        call = load(decode_payload(payload or b""))
        if payload and contains(payload, STANDARD_PREFIX):
            call = without_standard_marks(call)
        return tuple(call.get("args", ())), dict(call.get("kwargs", {}))
    return None, None


def to_time(ms: int) -> datetime | None:
    """Converts milliseconds since the Unix epoch. 0 stands for no time."""
    try:
        return datetime.fromtimestamp(ms / 1000, timezone.utc) if ms else None
    except (ValueError, OverflowError):
        return datetime.max.replace(tzinfo=timezone.utc)
