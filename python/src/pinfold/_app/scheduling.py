"""The methods of an application that add, list and remove schedules while it runs."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from .._client.duration import Duration
from .._native import Templates
from .connection import Call, complete
from .management import Management
from .schedule import ScheduleInfo, ScheduleOptions, define_schedule, to_schedule_info
from .task import RemoteTask

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Scheduling(Management):
    """The part of :class:`App` that manages schedules. Each method has a form for asyncio."""

    _templates: Templates

    def _task_named(self, name: str) -> RemoteTask[..., Any]:
        """Returns the task that is defined under ``name``, or else a remote one."""
        raise NotImplementedError

    def add_schedule(
        self,
        name: str,
        task: RemoteTask[..., Any] | str,
        *,
        timeout: Duration | None = None,
        **options: Unpack[ScheduleOptions],
    ) -> None:
        """Stores a schedule now, or replaces the one that was added under this name.

        The schedule stays until it is removed, whichever workers start or stop. Adding an identical
        schedule again has no effect. Raises :class:`InvalidArgumentError` if a schedule with this
        name is declared with :meth:`Task.schedule`.

        A replaced schedule stays paused if it was, and keeps its due times if its timing is
        unchanged. A copy of a task that sets a key or a delay is rejected.

        If a worker later declares the same name, the added schedule stays, and the worker logs a
        warning. Once it is removed, the next worker to start stores the declared one.

        :param task: The task or its name. The schedule keeps the options that the task has now,
            including those of ``task.options(...)``.
        :param options: Either ``cron`` or ``every``, and other options of :meth:`Task.schedule`.
        """
        complete(self._add_schedule(self._endpoint.call_blocking, name, task, options, timeout))

    async def add_schedule_async(
        self,
        name: str,
        task: RemoteTask[..., Any] | str,
        *,
        timeout: Duration | None = None,
        **options: Unpack[ScheduleOptions],
    ) -> None:
        """Stores a schedule. See :meth:`add_schedule`."""
        await self._add_schedule(self._endpoint.call_async, name, task, options, timeout)

    def remove_schedule(self, name: str, timeout: Duration | None = None) -> bool:
        """Removes a schedule, and returns whether it existed. Its jobs are not affected.

        Raises :class:`InvalidArgumentError` if the schedule is declared with :meth:`Task.schedule`.
        """
        return complete(self._remove_schedule(self._endpoint.call_blocking, name, timeout))

    async def remove_schedule_async(self, name: str, timeout: Duration | None = None) -> bool:
        """Removes a schedule. See :meth:`remove_schedule`."""
        return await self._remove_schedule(self._endpoint.call_async, name, timeout)

    def schedules(self, timeout: Duration | None = None) -> list[ScheduleInfo]:
        """Returns the stored schedules by name, including those that workers have declared."""
        return complete(self._list_schedules(self._endpoint.call_blocking, timeout))

    async def schedules_async(self, timeout: Duration | None = None) -> list[ScheduleInfo]:
        """Returns the stored schedules. See :meth:`schedules`."""
        return await self._list_schedules(self._endpoint.call_async, timeout)

    async def _add_schedule(
        self,
        call: Call,
        name: str,
        given: object,
        options: ScheduleOptions,
        timeout: Duration | None,
    ) -> None:
        task = self._task_named(given) if isinstance(given, str) else given
        if not isinstance(task, RemoteTask):
            raise TypeError(f"schedule {name}: task must be a task or its name, not {given!r}")
        if task._app.root != self.root:
            raise ValueError(f"schedule {name}: {task!r} is a task of another App")
        schedule = json.dumps(define_schedule(name, task, options))
        definition = task._template.added_schedule(schedule)
        self._templates.check_undeclared(name)
        await self._run(call, timeout, "app_add_schedule", definition)

    async def _remove_schedule(self, call: Call, name: str, timeout: Duration | None) -> bool:
        existed: bool = await self._run(call, timeout, "app_remove_schedule", name)
        if not existed:
            self._templates.check_undeclared(name)
        return existed

    async def _list_schedules(self, call: Call, timeout: Duration | None) -> list[ScheduleInfo]:
        return [to_schedule_info(it) for it in await self._run(call, timeout, "app_schedules")]
