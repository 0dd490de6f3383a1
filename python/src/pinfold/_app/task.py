"""Tasks: functions whose calls can be submitted to workers."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import ExitStack
from datetime import tzinfo
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, ParamSpec, TypeVar, overload
from weakref import WeakValueDictionary

from .._client.duration import Duration
from .._native import Op, check_metadata, job_key
from .._recipes.tasks.queue import submit_options
from .._vocabulary import MissedTimes
from .attribution import find_record
from .connection import Call, complete, within
from .job import Job
from .json_form.output import Output
from .json_form.signature import Signature
from .json_form.values import dump, warn_of_change
from .options import TaskOptions, defaults_for, queue_options, refuse_retry_on, timeout_seconds
from .outbox.libraries import AsyncConnection, is_async
from .outbox.writing import submit_in
from .retry_on import to_predicate
from .schedule import ScheduleOptions, define_schedule
from .task_management import TaskManagement

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

    from .app import App

P = ParamSpec("P")
R = TypeVar("R")

_NOT_PLAIN = ("inputs", "after", "on_failure", "key")
"""The options that need the arguments or the reply of ``task_queue_submit_each``, or a link."""

_DEPENDENT_OPTIONS = {
    "key": ("key_until", "replace"),
    "limit_key": ("max_running", "max_starts", "period_ms"),
}
_LOSSES = {"key": "its key", "limit_key": "its limits", "after": "its option after"}

_linking: WeakValueDictionary[tuple[object, str], asyncio.Lock] = WeakValueDictionary()


class Batch(NamedTuple):
    """The calls of one submission, as the queue of a test mode needs to know them."""

    task: RemoteTask[..., Any]
    outputs: list[dict[str, Output]]
    """The placeholders of each call."""
    submission: ExitStack


class RemoteTask(TaskManagement[R], Generic[P, R]):
    """A task that this program can submit. :meth:`App.remote` returns one."""

    def __init__(
        self,
        app: App,
        name: str,
        function: Callable[..., Any],
        options: Mapping[str, Any],
        aliases: Sequence[str] = (),
    ) -> None:
        if not isinstance(name, str) or not name:
            raise ValueError(f"invalid task name {name!r}: pass a non-empty string as name=")
        if "" in aliases:
            raise ValueError(f"task {name}: an alias must not be empty")
        self._names = (name, *aliases)
        self.name = name
        """The name by which workers find the task's function."""
        self._app, self._function = app, function
        self._signature = Signature(name, function, app._serializer, isinstance(self, DefinedTask))
        self._set_options({**defaults_for(self._names, app._task_defaults), **options})

    def _set_options(self, options: Mapping[str, Any]) -> None:
        self._options = dict(options)
        self._queue_options = queue_options(
            self.name, {"max_waiting": self._app._max_waiting, **options}
        )
        # The API table lacks this option, so `_app_options` passes it.
        self._queue_options.pop("submit_once", None)
        if isinstance(handler := options.get("on_failure"), RemoteTask):
            if handler._app.root != self._app.root:
                problem = f"on_failure is {handler!r}, a task of another App"
                raise ValueError(f"task {self.name}: {problem}")
            handler._options_on_failure_of(self.name)
        own = timeout_seconds(f"task {self.name}: submit_timeout", options.get("submit_timeout"))
        self._submit_timeout = own or self._app._submit_timeout

    def _options_on_failure_of(self, failed: str) -> dict[str, Any]:
        """Returns the options with which the core submits this task when a job fails."""
        options = {name: it for name, it in self._queue_options.items() if name != "name"}
        unusable = [name for name in ("key", "limit_key") if callable(options.get(name))]
        unusable += ["after"] if options.pop("after", None) else []
        omitted = [it for name in unusable for it in (name, *_DEPENDENT_OPTIONS.get(name, ()))]
        options = {name: it for name, it in options.items() if name not in omitted}
        if unusable:
            self._warn_of_omission(failed, unusable)
        if options.get("key"):
            options["key"] = job_key(self.name, options["key"])
        return options

    def _warn_of_omission(self, failed: str, unusable: Sequence[str]) -> None:
        """Warns once. An error would break the programs of releases that ignored these options."""
        lost = " and ".join(_LOSSES[name] for name in unusable)
        remedy = ", ".join(f"{it}=None" if it == "after" else f'{it}="..."' for it in unusable)
        message = (
            f"task {failed}: the on_failure task {self.name} is submitted without {lost}, because "
            f"a failure can neither call a function nor wait for jobs; pass "
            f"{self.name}.options({remedy}) as on_failure"
        )
        if message not in self._app._warnings:
            warn_of_change(message)
            self._app._warnings.add(message)

    def _app_options(self, enclosing: tuple[RemoteTask[..., Any], ...] = ()) -> dict[str, Any]:
        """Returns the options that only an App has. ``enclosing`` has failed before this task."""
        options: dict[str, Any] = {"submit_once": True} if self._options.get("submit_once") else {}
        handler = self._options.get("on_failure")
        if isinstance(handler, str):
            is_known = handler in self._app._tasks or self._app._task_defaults
            handler = self._app._task_named(handler) if is_known else None
        if handler is not None and self not in enclosing:
            nested = handler._app_options((*enclosing, self))
            options["on_failure_options"] = handler._options_on_failure_of(self.name) | nested
        return options

    def options(self, **options: Unpack[TaskOptions]) -> Self:
        """Returns a copy of the task in which ``options`` override those of the definition.

        For example, ``add.options(priority=5).submit(1, 2)``.
        """
        refuse_retry_on(self.name, options)
        defined = self._app._tasks.get(self.name)
        if defined and defined._options.get("submit_once") and not options.get("submit_once", True):
            raise ValueError(f"task {self.name}: a call cannot turn off its submit_once")
        # `copy.copy` would return the task itself, because a defined task is pickled by name.
        changed = object.__new__(type(self))
        vars(changed).update(vars(self))
        changed._set_options({**self._options, **options})
        return changed

    def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> Job[R]:
        """Submits a call of the task, and returns once the servers have stored it.

        Raises :class:`TypeError` before anything is sent if an argument does not fit the function's
        signature or JSON. A lost response never causes a duplicate job. If the arguments contain
        the :attr:`Job.output` of other jobs, the job waits for those.
        """
        return complete(self._submit(self._app._endpoint.submit_blocking, args, kwargs))

    async def submit_async(self, /, *args: P.args, **kwargs: P.kwargs) -> Job[R]:
        """Submits a call like :meth:`submit`, without blocking the event loop."""
        return await self._submit(self._app._endpoint.submit_async, args, kwargs)

    def submit_many(self, calls: Iterable[tuple[Any, ...]]) -> list[Job[R]]:
        """Submits one job for each tuple of arguments, in batches, and returns the jobs in order.

        All arguments are checked before anything is sent. If sending fails, some of the jobs may
        exist. Set ``key`` to a function to make the call safe to repeat.
        """
        return complete(self._submit_many(self._app._endpoint.submit_blocking, calls))

    async def submit_many_async(self, calls: Iterable[tuple[Any, ...]]) -> list[Job[R]]:
        """Submits jobs like :meth:`submit_many`, without blocking the event loop."""
        return await self._submit_many(self._app._endpoint.submit_async, calls)

    @overload
    def submit_in(  # type: ignore[overload-overlap]
        self, connection: AsyncConnection, /, *args: P.args, **kwargs: P.kwargs
    ) -> Coroutine[Any, Any, None]: ...
    @overload
    def submit_in(self, connection: object, /, *args: P.args, **kwargs: P.kwargs) -> None: ...

    def submit_in(
        self, connection: object, /, *args: P.args, **kwargs: P.kwargs
    ) -> Coroutine[Any, Any, None] | None:
        """Submits a call in a database transaction: a commit gives one job, and a rollback none.

        Inserts a row into the table of :meth:`App.outbox`, and does not wait for Pinfold's servers.
        The job has no ID until it has been relayed. Invalid arguments and options raise here, as
        for :meth:`submit`, and a missing table raises :class:`RuntimeError`.

        :param connection: A connection of Django, a session or a connection of SQLAlchemy, or a
            connection of sqlite3, psycopg or PyMySQL. In autocommit mode, the row commits at once.
            For asyncio, the method returns the coroutine of :meth:`submit_in_async`.
        """
        writing = submit_in(self, connection, functools.partial(self._prepare_job, args, kwargs))
        return writing if is_async(connection) else complete(writing)

    async def submit_in_async(
        self, connection: AsyncConnection, /, *args: P.args, **kwargs: P.kwargs
    ) -> None:
        """Submits a call like :meth:`submit_in`, in an ``AsyncSession`` or ``AsyncConnection``."""
        if not is_async(connection):
            raise TypeError(
                f"task {self.name}: submit_in_async takes an AsyncSession or an AsyncConnection, "
                f"not {type(connection).__name__}; use submit_in with a blocking connection"
            )
        await submit_in(self, connection, functools.partial(self._prepare_job, args, kwargs))

    def job(self, id: str) -> Job[R]:
        """Returns the job with this ID. Its result is converted to this task's return type.

        If the job belongs to another task, its methods raise :class:`NoNodeError`. IDs can be
        guessed, so check who owns a job before you show or cancel it on a user's behalf.
        """
        if (queue := self._app._test_queue) is not None:
            return queue.job(id, self._signature, self._names)
        return Job(self._app._connection, self._app.root, id, self._signature, self._names)

    def _own_job(self, id: str, existed: bool = False) -> Job[R]:
        return Job(self._app._connection, self._app.root, id, self._signature, existed=existed)

    def _prepare(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any]
    ) -> tuple[bytes, dict[str, Any]]:
        """Returns the payload and the options for a call, with its outputs as ``inputs``."""
        outputs: dict[str, Output] = {}
        payload = self._signature.encode_call(args, kwargs, outputs)
        options = dict(self._queue_options)
        if outputs:
            options["inputs"] = outputs
        for name in ("key", "limit_key"):
            if callable(function := options.get(name)):
                bound = self._signature.bind(args, kwargs)
                bound.apply_defaults()
                key = function(*bound.args, **bound.kwargs)
                if key is None or key == "":
                    raise ValueError(f"task {self.name}: the {name} function returned {key!r}")
                options[name] = str(key)
        if options.get("key"):
            options["key"] = job_key(self.name, options["key"])
        return payload, options

    def _prepare_job(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], submission: ExitStack
    ) -> tuple[bytes, dict[str, Any]]:
        """Prepares a call that is about to be submitted, which the ``on_submit`` hooks see.

        The caller unwinds ``submission`` once the job has been stored or refused.
        """
        payload, options = self._prepare(args, kwargs)
        if (hooks := self._app._hooks).on_submit:
            options["metadata"] = hooks.metadata_of(self.name, options.get("metadata"), submission)
            check_metadata(options["metadata"])
        return payload, options

    def _check_origin(self, jobs: Iterable[Job[Any]]) -> None:
        """Rejects a job of another queue, whose ID would name an unrelated job in this one."""
        app = self._app
        own = (app._endpoint, app.root)
        for job in jobs:
            if (job._connection, job._root) != own and job._origin != app._origin:
                raise ValueError(
                    f"task {self.name}: job {job.id} in {job._root} belongs to another App's "
                    f"queue; a job can only depend on jobs in {app.root} on the same servers"
                )

    async def _link_in_order(self, call: Call, each: Sequence[dict[str, Any]]) -> None:
        """Keeps a call with a key from overtaking an earlier one that :meth:`_link` has delayed."""
        if "key" not in each[0] or call != self._app._connection.submit_async:
            return await self._link(call, each)
        async with _linking.setdefault((asyncio.get_running_loop(), self.name), asyncio.Lock()):
            return await self._link(call, each)

    async def _link(self, call: Call, each: Sequence[dict[str, Any]]) -> None:
        """Checks the jobs that some calls depend on, and replaces those in ``after`` with IDs."""
        after = each[0].get("after", ())
        jobs = [it for it in after if isinstance(it, Job)]
        jobs += [it._job for options in each for it in options.get("inputs", {}).values()]
        if not jobs and not after:
            return
        self._check_origin(jobs)
        timed = within(call, self._submit_timeout)
        for job in jobs:
            await job._check_task(timed)
        ids = [it.id if isinstance(it, Job) else it for it in after]
        for options in each:
            options["after"] = ids

    async def _submit(self, call: Call, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Job[R]:
        with ExitStack() as submission:
            return await self._send(call, *self._prepare_job(args, kwargs, submission), submission)

    async def _send(
        self, call: Call, payload: bytes, options: dict[str, Any], submission: ExitStack
    ) -> Job[R]:
        """Stores a job that :meth:`_prepare_job` has prepared."""
        is_plain = options.keys().isdisjoint(_NOT_PLAIN) and "submit_once" not in self._options
        if not is_plain or self._app._test_queue is not None or find_record(self._app):
            return (await self._send_many(call, [payload], [dict(options)], submission))[0]
        op = Op.recipe("task_queue_submit", self._app.root, payload, *submit_options(options))
        return self._own_job(await call(op, self._submit_timeout))

    async def _submit_many(self, call: Call, calls: Iterable[tuple[Any, ...]]) -> list[Job[R]]:
        if isinstance(self._queue_options.get("key"), str):
            raise ValueError(f"task {self.name}: submit_many needs a function as key, not a string")
        payloads, each = [], []
        with ExitStack() as submission:
            for args in calls:
                if not isinstance(args, tuple):
                    problem = f"submit_many takes a tuple of arguments for each call, not {args!r}"
                    raise TypeError(f"task {self.name}: {problem}")
                payload, options = self._prepare_job(args, {}, submission)
                payloads.append(payload)
                each.append(options)
            return await self._send_many(call, payloads, each, submission) if each else []

    async def _send_many(
        self, call: Call, payloads: list[bytes], each: list[dict[str, Any]], submission: ExitStack
    ) -> list[Job[R]]:
        record = find_record(self._app)
        await self._link_in_order(call, each)
        has_inputs = any("inputs" in options for options in each)
        outputs = [options.pop("inputs", {}) for options in each]
        inputs = [_encode_inputs(it) for it in outputs if has_inputs]
        with ExitStack() as stack:
            receipts = (
                stack.enter_context(record.receipts(payloads, each, inputs)) if record else []
            )
            op = self._op_of_calls(payloads, each, inputs, receipts)
            if (queue := self._app._test_queue) is not None:
                return await queue.submit(call, op, Batch(self, outputs, submission))
            return [self._own_job(*job) for job in await call(op, self._submit_timeout)]

    def _op_of_call(self, payload: bytes, options: Mapping[str, Any]) -> Op:
        """Returns the operation that submits one call, after :meth:`_link` has seen its options."""
        own = dict(options)
        inputs = [_encode_inputs(own.pop("inputs"))] if "inputs" in own else []
        return self._op_of_calls([payload], [own], inputs, [])

    def _op_of_calls(
        self,
        payloads: list[bytes],
        each: list[dict[str, Any]],
        inputs: list[str],
        receipts: list[str],
    ) -> Op:
        limit_keys = [options["limit_key"] for options in each if "limit_key" in options]
        has_hooks = bool(self._app._hooks.on_submit)
        metadata = [dump(options["metadata"]).decode() for options in each if has_hooks]
        app_options = dump(found).decode() if (found := self._app_options()) else ""
        keys = [key for options in each if (key := options.pop("key", None))]
        arguments = (payloads, keys, metadata, limit_keys, inputs, False, receipts, app_options)
        shared = submit_options(each[0])
        return Op.recipe("task_queue_submit_each", self._app.root, *arguments, *shared)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name} in {self._app.root}>"


def _encode_inputs(outputs: Mapping[str, Output]) -> str:
    inputs = {
        pointer: it._job.id if it._kind == "output" else {"outcome": it._job.id}
        for pointer, it in outputs.items()
    }
    return dump(inputs).decode()


class DefinedTask(RemoteTask[P, R]):
    """A task whose function is defined in this program."""

    def __init__(
        self,
        app: App,
        name: str,
        function: Callable[..., Any],
        options: Mapping[str, Any],
        aliases: Sequence[str] = (),
    ) -> None:
        super().__init__(app, name, function, options, aliases)
        self._retry_on = to_predicate(f"task {name}: retry_on", self._options.get("retry_on"))
        functools.update_wrapper(self, function, updated=())  # type: ignore[arg-type]

    def __reduce__(self) -> str:
        """Pickles the task by name, like a function, so that ``multiprocessing`` can call it."""
        return getattr(self._function, "__qualname__", self.name)

    def schedule(
        self,
        name: str | None = None,
        *,
        cron: str | None = None,
        zone: str | tzinfo | None = None,
        every: Duration | None = None,
        args: tuple[Any, ...] = (),
        kwargs: Mapping[str, Any] | None = None,
        missed: MissedTimes = MissedTimes.ONCE,
        skip_overlap: bool = False,
    ) -> None:
        """Declares that the task runs at recurring times, given by either ``cron`` or ``every``.

        A worker stores the schedule when it starts, and removes schedules of its tasks that are no
        longer declared. Each due time submits one job, however many workers run.

        :param name: The name of the schedule. The default is the task's name.
        :param cron: A cron expression with five fields, or a shortcut such as ``@daily``.
        :param zone: The time zone of ``cron``, as a name or a ``ZoneInfo``. The default is UTC.
        :param every: The interval between jobs, at least 0.1 seconds.
        :param args: The positional arguments of each job.
        :param kwargs: The keyword arguments of each job.
        :param missed: The policy for due times at which no worker process was running.
        :param skip_overlap: Whether to skip a due time while the previous job is unfinished.
        """
        name = name or self.name
        options = ScheduleOptions(
            cron=cron,
            zone=zone,
            every=every,
            args=args,
            kwargs=kwargs,
            missed=missed,
            skip_overlap=skip_overlap,
        )
        schedule = define_schedule(name, self, options)
        if name in self._app._schedules:
            raise ValueError(f"schedule {name} is already declared; give this one another name")
        schedule["former_names"] = self._names[1:] if name == self.name else ()
        self._app._schedules[name] = self, schedule


class Task(DefinedTask[P, R]):
    """A task that is defined with ``def``."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function directly, without a worker."""
        result: R = self._function(*args, **kwargs)
        return result


class AsyncTask(DefinedTask[P, R]):
    """A task that is defined with ``async def``."""

    async def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function directly, without a worker."""
        result: R = await self._function(*args, **kwargs)
        return result
