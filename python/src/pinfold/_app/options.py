"""The options of a task, and the conversion of their types and units for the core."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import datetime, timedelta, timezone, tzinfo
from typing import TYPE_CHECKING, Any, Literal, SupportsIndex, TypeVar

from .. import _conversion as to
from .._client.duration import Duration, to_milliseconds
from .._client.table import PLAIN_TASK_OPTIONS, PlainTaskOptions
from .._native import Template, Templates
from .._option_names import unknown_option
from .job import Job, check_id
from .retry_on import RetryOn, to_predicate

if TYPE_CHECKING:
    from .job_info import JobFailure
    from .task import RemoteTask

T = TypeVar("T")

UNLIMITED_ATTEMPTS = 2**32 - 1
"""The limit that the core stores for ``max_attempts=math.inf``."""


class TaskOptions(PlainTaskOptions, total=False):
    """The options of a task. A duration is a number of seconds or a ``timedelta``.

    ``None`` restores the built-in default of an option, even if the App has ``task_defaults``.
    """

    max_attempts: int | float | None
    """The number of attempts before the job fails, or ``math.inf`` for no limit. ``None`` is the
    default, which is 3."""
    share_last_attempt: bool | None
    """Whether the last attempt of an ``async def`` task may share a process under ``pinfold work
    --concurrency``. A job with only one attempt then fails if that process ends because of another
    job."""
    time_limit: Duration | None
    """The time limit for one attempt. By default there is none."""
    not_before: datetime | None
    """The earliest time at which the job can start. It must have a time zone."""
    key: str | Callable[..., object] | None
    """An idempotency key, or a function that computes it from the task's arguments. While a job of
    this task with the same key exists, submitting returns that job.

    The task ``a:b`` with the key ``c`` is stored like ``a`` with the key ``b:c``, so a submit of
    one fails with ``INVALID_ARGUMENT`` while the other has the key.
    """
    key_until: Literal["started", "finished", "deleted"] | None
    """How long an earlier job with the same key prevents a new one. The default is ``deleted``, or
    ``started`` with ``replace``."""
    replace: bool | None
    """Whether to replace the arguments, the delay and the other options of the job with the same
    key, if that job has not started. Together with ``delay``, this debounces a task."""
    backoff_jitter: float | None
    """The largest fraction by which each retry delay is shortened at random, from 0 to 1."""
    after: Collection[Job[Any] | str] | None
    """Jobs, or their IDs, that must be done before the job starts."""
    on_failure: RemoteTask[[JobFailure], Any] | RemoteTask[[], Any] | str | None
    """A task, or its name, that is submitted with its own options when the job fails permanently or
    is cancelled. It receives a :class:`JobFailure`, unless it has no parameter."""
    submit_once: bool | None
    """Whether a later attempt finds the jobs that an earlier one has submitted with the same task,
    key and arguments, instead of submitting them again.

    The submits must also have the same ``after``. The order of a list counts, but not that of the
    submits, of a set or of an object's keys. A handler that makes the same submit twice gets two
    jobs, and its next attempt finds both. The option does not cover a submit to another App's
    queue, or one after the handler has returned.

    The earlier job is returned in any state. Its result is kept until the submitting job is done or
    deleted, unless the earlier submit found an existing job by its key. If the job was done and has
    been forgotten or purged, its ID is still returned. If it was deleted without a result, it is
    submitted again.

    ``task.options`` can turn the option on for one job. A submit from a thread that the option does
    not cover is repeated by the next attempt. ``pinfold work`` emits a :class:`RuntimeWarning` for
    it if all attempts in the process have the option, and the thread was started after the
    lifespans.
    """
    detached: bool | None
    """Whether the job continues if a workflow that it belongs to is cancelled. A handler with
    ``submit_once`` can also submit it after such a cancellation. Use it for an audit record, a
    cleanup or a refund."""
    limit_key: str | Callable[..., object] | None
    """The key that the limits count by, or a function that computes it from the task's arguments.
    The default is the task's name."""
    needs: Sequence[str] | Callable[..., Sequence[str]] | None
    """The abilities that the job requires, or a function that computes them from the task's
    arguments. Only a worker that has all of them receives the job."""
    keep_result: Duration | Literal[False] | None
    """How long the job's result is kept, instead of the application's ``keep_results``. With
    ``False``, the result is deleted within a second. ``math.inf`` keeps it forever."""
    submit_timeout: Duration | None
    """How long ``submit`` waits for the servers before it raises :class:`CallTimeoutError`. The
    job may then exist or not. The default is the App's ``submit_timeout``."""


class DefinitionOptions(TaskOptions, total=False):
    """The options of :meth:`App.task`."""

    retry_on: RetryOn | None
    """The exception classes that lead to another attempt, or a function that receives an exception
    and returns whether it does. Any other exception fails the job at once. :class:`Retry`, a time
    limit and a crash are always retried. By default, every exception is.

    The worker tests the exception that leaves the outermost middleware, and subclasses match too.
    An exception group is retried if it matches, or if each member matches or is a ``Retry`` or
    ``GiveBack``. Otherwise the job fails with the first other member. A function must be
    synchronous. If it raises, that is logged, and the job fails at once with the handler's
    exception.
    """


def check_defaults(
    subject: str, defaults: Mapping[str, Any] | None, max_waiting: int | None = None
) -> Templates:
    """Checks options that are meant for every task, and returns the templates that have them."""
    if not isinstance(defaults, Mapping | None):
        raise TypeError(f"{subject} must be a dict of options, not {type(defaults).__name__}")
    options = {"max_waiting": max_waiting, **(defaults or {})}
    templates = pass_options(subject, Templates, options)
    timeout_seconds(f"{subject}: submit_timeout", options.get("submit_timeout"))
    to_predicate(f"{subject}: retry_on", options.get("retry_on"))
    return templates


def refuse_retry_on(task: str, options: Mapping[str, Any]) -> None:
    """Raises :class:`TypeError` if options that only reach the job contain ``retry_on``."""
    if "retry_on" in options:
        raise TypeError(
            f"task {task}: retry_on is not stored with a job; set it where the task is defined"
        )


def pass_options(
    subject: str,
    receive: Callable[[str, Template | None], T],
    options: Mapping[str, Any],
    own: Collection[str] = (),
) -> T:
    """Checks the types of a task's options, and passes them to the core, which checks the values.

    ``receive`` gets the options as JSON, and the task of ``on_failure``. ``own`` names the options
    that the caller handles itself, so that an error can suggest them too.
    """
    converted: dict[str, Any] = {}
    for name, value in options.items():
        if name in _NOT_STORED:
            continue
        if name not in _OPTIONS:
            raise unknown_option(subject, name, [*_OPTIONS, *_NOT_STORED, *own])
        table_name, convert = _OPTIONS[name]
        converted[table_name] = None if value is None else convert(f"{subject}: {name}", value)
    try:
        return receive(json.dumps(converted), getattr(options.get("on_failure"), "_template", None))
    except ValueError as error:
        raise ValueError(f"{subject}: {error}") from None


def timeout_seconds(name: str, timeout: Duration | None) -> float | None:
    """Checks a ``submit_timeout``, and converts it to seconds."""
    if timeout is None:
        return None
    if (milliseconds := to_milliseconds(name, timeout)) == 0:
        raise ValueError(f"{name} must be positive, or None for no limit")
    return milliseconds / 1000


def zone_name(name: str, zone: str | tzinfo | None) -> str | None:
    """Returns the IANA name of a time zone."""
    if zone is None or isinstance(zone, str):
        return zone
    if isinstance(zone, timezone) and zone.utcoffset(None) == timedelta(0):
        return "UTC"
    # A `ZoneInfo` has a `key`, and a zone of pytz has a `zone`.
    key = getattr(zone, "key", None) or getattr(zone, "zone", None)
    if not isinstance(zone, tzinfo) or not isinstance(key, str):
        raise TypeError(f"{name} must be a ZoneInfo or a str such as 'Europe/Berlin', not {zone!r}")
    return key


def to_integer(name: str, value: object) -> int:
    """Checks the type of a count or a priority."""
    if not isinstance(value, SupportsIndex) or isinstance(value, bool):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    return value.__index__()


def _attempts(name: str, value: object) -> int | str:
    if not isinstance(value, float):
        return to_integer(name, value)
    if value != math.inf:
        raise TypeError(f"{name} must be an int, or math.inf for no limit, not {value}")
    return "inf"


def _number(name: str, value: object) -> float | str:
    if not isinstance(value, (int, float)):
        raise TypeError(f"{name} must be a number, not {type(value).__name__}")
    return float(value) if math.isfinite(value) else str(value)


def _period(name: str, value: Duration) -> int | str:
    if value is False:
        return False
    return "inf" if value == math.inf else to_milliseconds(name, value)


def _strings(name: str, value: object) -> dict[str, str]:
    if not isinstance(value, Mapping):
        raise TypeError(f"{name}: expected a dict of strings, not {type(value).__name__}")
    # An `on_submit` hook may still convert the other entries, so each submit checks them.
    return {key: it for key, it in value.items() if isinstance(key, str) and isinstance(it, str)}


def _flag(name: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{name} must be a bool, not {type(value).__name__}")
    return value


def _word(_name: str, value: object) -> str:
    """Returns a string for the core to check. It would take an empty one for the default."""
    return value if isinstance(value, str) and value else repr(value)


def _jobs(name: str, value: object) -> list[str]:
    if not isinstance(value, Collection) or isinstance(value, str):
        raise TypeError(f"{name} must be a list of jobs, not {type(value).__name__}")
    for item in value:
        if not isinstance(item, Job | str):
            raise TypeError(f"{name} must contain jobs or their IDs, not {item!r}")
    return [item.id if isinstance(item, Job) else check_id(item) for item in value]


def _task_name(name: str, value: object) -> str:
    names = getattr(value, "_names", [value])
    if not isinstance(names[0], str) or not names[0]:
        raise TypeError(f"{name} must be a task or its name, not {value!r}")
    return names[0]


def _instant(name: str, value: object) -> int:
    if not isinstance(value, datetime):
        raise TypeError(f"{name} must be a datetime, not {type(value).__name__}")
    if value.utcoffset() is None:
        raise ValueError(f"{name} has no time zone; pass tzinfo, or call astimezone()")
    return math.ceil(value.timestamp() * 1000)


def _key(name: str, value: Any) -> str | bool:
    if not isinstance(value, str) and not callable(value):
        raise TypeError(f"{name} must be a str or a function, not {type(value).__name__}")
    return value if isinstance(value, str) else True


def _needs(name: str, value: Any) -> list[str] | bool:
    return True if callable(value) else to.words(name, value)


def encode_needs(task: str, needs: object) -> str:
    """Checks the result of a ``needs`` function, and converts it for the core."""
    if isinstance(needs, list | tuple | set) and all(isinstance(need, str) for need in needs):
        return json.dumps(list(needs))
    raise TypeError(f"task {task}: the needs function must return a list of str, not {needs!r}")


_NOT_STORED = ("submit_timeout", "retry_on")

# The function that checks and converts each type of the API table.
_CONVERTERS: dict[str, Callable[[str, Any], object]] = {
    "bool": _flag,
    "int": to_integer,
    "float": _number,
    "str": _word,
    "key": _key,
    "Duration": to_milliseconds,
    "dict[str, str] | None": _strings,
}

# For each option, its name in the API table and the function that checks and converts its value.
_OPTIONS: dict[str, tuple[str, Callable[[str, Any], object]]] = {
    "max_attempts": ("max_attempts", _attempts),
    "time_limit": ("start_to_close_ms", to_milliseconds),
    "not_before": ("not_before_ms", _instant),
    "key": ("key", _key),
    "key_until": ("key_until", _word),
    "replace": ("replace", _flag),
    "share_last_attempt": ("share_last_attempt", _flag),
    "backoff_jitter": ("backoff_jitter", _number),
    "after": ("after", _jobs),
    "on_failure": ("on_failure", _task_name),
    "submit_once": ("submit_once", _flag),
    "detached": ("detached", _flag),
    "limit_key": ("limit_key", _key),
    "needs": ("needs", _needs),
    "keep_result": ("keep_result_ms", _period),
    **{
        name: (table_name, _CONVERTERS[kind])
        for name, (table_name, kind) in PLAIN_TASK_OPTIONS.items()
    },
}
