"""The definition of a schedule, and the record that describes a stored one."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, tzinfo
from typing import TYPE_CHECKING, Any, TypedDict

from .._client.duration import Duration, to_milliseconds
from .._option_names import unknown_option
from .._vocabulary import MissedTimes
from .job_info import to_arguments, to_time
from .options import zone_name

if TYPE_CHECKING:
    from .task import RemoteTask


class ScheduleOptions(TypedDict, total=False):
    """The options of a schedule. :meth:`Task.schedule` describes them."""

    cron: str | None
    zone: str | tzinfo | None
    every: Duration | None
    args: tuple[Any, ...]
    kwargs: Mapping[str, Any] | None
    missed: MissedTimes
    skip_overlap: bool


@dataclass(frozen=True, kw_only=True)
class ScheduleInfo:
    """A stored schedule. Times are in UTC and on the servers' clock."""

    name: str
    """The name of the schedule."""
    task: str
    """The name of the task that it submits."""
    cron: str | None
    """The cron expression, or ``None`` if the schedule has an interval."""
    zone: str | None
    """The time zone of :attr:`cron`."""
    every: float | None
    """The interval in seconds, or ``None`` if the schedule has a cron expression."""
    args: tuple[Any, ...] | None
    """The positional arguments as JSON data, or ``None`` if the payload is not a call."""
    kwargs: Mapping[str, Any] | None
    """The keyword arguments, under the same conditions as :attr:`args`."""
    missed: MissedTimes
    """The policy for due times at which no worker process was running."""
    skip_overlap: bool
    """Whether a due time is skipped while the previous job is unfinished."""
    is_declared: bool
    """Whether the schedule is declared beside its task, so that the workers manage it."""
    is_paused: bool
    """Whether the schedule is paused."""
    last_at: datetime | None
    """The last due time for which a job was submitted."""
    next_at: datetime | None
    """The next due time, or ``None`` while the schedule is paused."""


def define_schedule(
    name: str, task: RemoteTask[..., Any], given: ScheduleOptions
) -> dict[str, Any]:
    """Checks the types of a schedule's options, and returns its JSON form for the core."""
    if unknown := given.keys() - ScheduleOptions.__optional_keys__:
        raise unknown_option(f"schedule {name}", min(unknown), ScheduleOptions.__annotations__)
    cron, every = given.get("cron"), given.get("every")
    args, kwargs = given.get("args", ()), given.get("kwargs") or {}
    skip_overlap = given.get("skip_overlap", False)
    if (cron is None) == (every is None):
        raise TypeError(f"schedule {name} needs exactly one of cron= and every=")
    for option, value, kind in (
        ("name", name, str),
        ("cron", cron or "", str),
        ("kwargs", kwargs, Mapping),
        ("skip_overlap", skip_overlap, bool),
    ):
        if not isinstance(value, kind):
            raise TypeError(f"schedule {name}: {option} must be {kind.__name__}, not {value!r}")
    every_ms = None if every is None else to_milliseconds(f"schedule {name}: every", every)
    zone = zone_name(f"schedule {name}: zone", given.get("zone"))
    if isinstance(args, str | bytes | Mapping) or not isinstance(args, Iterable):
        raise TypeError(f"schedule {name}: args must be a tuple, not {args!r}")
    task._check_metadata()
    call = task._prepare(tuple(args), kwargs, task._template.scheduled_functions())
    return {
        "name": name,
        "payload": call.payload.decode(),
        "keys": call.keys,
        "has_inputs": bool(call.outputs),
        "cron": cron,
        "zone": zone,
        "every_ms": every_ms,
        "missed": MissedTimes(given.get("missed", MissedTimes.ONCE)).value,
        "skip_overlap": skip_overlap,
    }


def to_schedule_info(reply: tuple[str, bytes]) -> ScheduleInfo:
    """Converts the description and the payload that the core returns for a schedule."""
    stored, (args, kwargs) = json.loads(reply[0]), to_arguments(reply[1])
    return ScheduleInfo(
        name=stored["name"],
        task=stored["task"],
        cron=stored.get("cron"),
        zone=stored.get("zone"),
        every=stored["every_ms"] / 1000 if "every_ms" in stored else None,
        args=args,
        kwargs=kwargs,
        missed=MissedTimes(stored["missed"]),
        skip_overlap=stored["skip_overlap"],
        is_declared=stored["is_declared"],
        is_paused=stored["is_paused"],
        last_at=to_time(stored["last_ms"] or 0),
        next_at=to_time(stored["next_ms"] or 0),
    )
