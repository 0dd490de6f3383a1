"""Tasks: functions whose calls can be submitted to workers."""

from __future__ import annotations

import asyncio
import functools
import json
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import ExitStack, nullcontext
from datetime import tzinfo
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, ParamSpec, TypeVar, overload
from weakref import WeakValueDictionary

from .._client.duration import Duration
from .._native import Op, Template, check_metadata, check_task_name, describe_foreign_job
from .._option_names import checks_option_names
from .._vocabulary import MissedTimes, SessionExpiredError
from .attribution import find_record
from .connection import Call, complete, countdown
from .job import Job
from .json_form.output import Output
from .json_form.signature import Signature
from .options import TaskOptions, encode_needs, pass_options, refuse_retry_on, timeout_seconds
from .outbox.libraries import AsyncConnection, AsyncpgConnection, is_async, require_await
from .outbox.writing import submit_in
from .retry_on import to_predicate
from .schedule import ScheduleOptions, define_schedule
from .task_management import TaskManagement

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

    from .app import App

P = ParamSpec("P")
R = TypeVar("R")

_linking: WeakValueDictionary[tuple[object, str], asyncio.Lock] = WeakValueDictionary()


class PreparedCall(NamedTuple):
    """A call that is ready to be sent. The native module reads its fields by position."""

    payload: bytes
    keys: list[str]
    """The results of the options that are functions."""
    outputs: dict[str, Output]
    """The placeholders among the arguments, by JSON pointer."""
    metadata: dict[str, str] | None = None
    """The metadata, if it replaces that of the task."""
    id: str = ""
    """A framework's ID for the job, which replaces its key."""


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
        if not isinstance(name, str):
            raise ValueError(f"invalid task name {name!r}: pass a non-empty string as name=")
        self._names = (name, *aliases)
        for each in self._names:
            check_task_name(each)
        self.name = name
        """The name by which workers find the task's function."""
        self._app, self._function = app, function
        is_defined = isinstance(self, DefinedTask)
        self._signature = Signature(name, function, app._serializer, is_defined)
        receive = functools.partial(app._templates.template, list(self._names), not is_defined)
        own = ("name", "aliases") if is_defined else ()
        template = pass_options(f"task {name}", receive, options, own)
        defaults = dict(app._task_defaults)
        if not template.has_on_failure():
            defaults.pop("on_failure", None)
        self._set_options(template, {**defaults, **options})

    def _set_options(self, template: Template, options: dict[str, Any]) -> None:
        """Keeps a template, and the options that only this process can apply."""
        self._template, self._options = template, options
        self._functions = template.functions()
        self._after = [it for it in options.get("after") or () if isinstance(it, Job)]
        handler = options.get("on_failure")
        if isinstance(handler, RemoteTask) and handler._app.root != self._app.root:
            raise ValueError(f"task {self.name}: on_failure is {handler!r}, a task of another App")
        own = timeout_seconds(f"task {self.name}: submit_timeout", options.get("submit_timeout"))
        self._submit_timeout = own or self._app._submit_timeout

    def options(self, **options: Unpack[TaskOptions]) -> Self:
        """Returns a copy of the task in which ``options`` override those of the definition.

        For example, ``add.options(priority=5).submit(1, 2)``.
        """
        refuse_retry_on(self.name, options)
        template = pass_options(f"task {self.name}", self._template.with_options, options)
        # `copy.copy` would return the task itself, because a defined task is pickled by name.
        changed = object.__new__(type(self))
        vars(changed).update(vars(self))
        changed._set_options(template, {**self._options, **options})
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

        The method raises if different calls have one key.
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
        if not is_async(connection):
            return complete(writing)
        require_await(connection, writing)
        return writing

    async def submit_in_async(
        self, connection: AsyncConnection | AsyncpgConnection, /, *args: P.args, **kwargs: P.kwargs
    ) -> None:
        """Submits a call like :meth:`submit_in`, with SQLAlchemy's asyncio, psycopg or asyncpg."""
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
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], functions: Sequence[str]
    ) -> PreparedCall:
        """Serializes a call, and calls the options that ``functions`` names."""
        outputs: dict[str, Output] = {}
        payload, keys = self._signature.encode_call(args, kwargs, outputs), []
        for name in functions:
            bound = self._signature.bind(args, kwargs)
            bound.apply_defaults()
            key = self._options[name](*bound.args, **bound.kwargs)
            if name == "needs":
                key = encode_needs(self.name, key)
            elif key is None or key == "":
                raise ValueError(f"task {self.name}: the {name} function returned {key!r}")
            keys.append(str(key))
        return PreparedCall(payload, keys, outputs)

    def _prepare_job(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], submission: ExitStack
    ) -> PreparedCall:
        """Prepares a call that is about to be submitted, which the ``on_submit`` hooks see.

        The caller unwinds ``submission`` once the job has been stored or refused.
        """
        prepared = self._prepare(args, kwargs, self._functions)
        self._app._is_in_use = True
        if not (hooks := self._app._hooks).on_submit:
            self._check_metadata()
            return prepared
        metadata = hooks.metadata_of(self.name, self._options.get("metadata"), submission)
        check_metadata(metadata)
        return prepared._replace(metadata=metadata)

    def _check_metadata(self) -> None:
        """Rejects metadata that is not text, for a job that no ``on_submit`` hook sees."""
        if given := self._options.get("metadata"):
            check_metadata({name: value for name, value in given.items() if value is not None})

    def _check_origin(self, jobs: Iterable[Job[Any]]) -> None:
        """Rejects a job of another queue, whose ID would name an unrelated job in this one."""
        app = self._app
        own = (app._endpoint, app.root)
        for job in jobs:
            if (job._connection, job._root) != own and job._origin != app._origin:
                problem = describe_foreign_job(job.id, job._root, app.root)
                raise ValueError(f"task {self.name}: {problem}")

    async def _link_in_order(self, call: Call, calls: Sequence[PreparedCall]) -> None:
        """Keeps a call with a key from overtaking an earlier one that :meth:`_link` has delayed."""
        if not self._options.get("key") or call != self._app._connection.submit_async:
            return await self._link(call, calls)
        async with _linking.setdefault((asyncio.get_running_loop(), self.name), asyncio.Lock()):
            return await self._link(call, calls)

    async def _link(self, call: Call, calls: Sequence[PreparedCall]) -> None:
        """Checks the jobs that some calls depend on."""
        jobs = self._after + [it._job for each in calls for it in each.outputs.values()]
        if not jobs:
            return
        self._check_origin(jobs)
        unchecked = list({id(it): it for it in jobs if it._is_unchecked}.values())
        time_left = countdown(self._submit_timeout)
        window = self._app._connection.read_window
        for start in range(0, len(unchecked), window):
            ops = [it._op("confirm") for it in unchecked[start : start + window]]
            replies = await self._app._endpoint.submit_all(call, ops, time_left())
            if any(isinstance(it, SessionExpiredError) for it in replies):
                replies = await self._app._endpoint.submit_all(call, ops, time_left())
            for reply in replies:
                if isinstance(reply, BaseException):
                    raise reply

    async def _submit(self, call: Call, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Job[R]:
        with ExitStack() as submission:
            prepared = self._prepare_job(args, kwargs, submission)
            return (await self._send(call, [prepared], submission))[0]

    async def _submit_many(self, call: Call, calls: Iterable[tuple[Any, ...]]) -> list[Job[R]]:
        prepared = []
        with ExitStack() as submission:
            for args in calls:
                if not isinstance(args, tuple):
                    problem = f"submit_many takes a tuple of arguments for each call, not {args!r}"
                    raise TypeError(f"task {self.name}: {problem}")
                prepared.append(self._prepare_job(args, {}, submission))
            return await self._send(call, prepared, submission, is_many=True) if prepared else []

    async def _send(
        self, call: Call, calls: list[PreparedCall], submission: ExitStack, is_many: bool = False
    ) -> list[Job[R]]:
        """Stores the jobs that :meth:`_prepare_job` has prepared."""
        record = find_record(self._app)
        await self._link_in_order(call, calls)
        with record.receipts(self._op(calls)) if record else nullcontext(None) as receipts:
            op = self._op(calls, receipts, is_many)
            if (queue := self._app._test_queue) is not None:
                outputs = [it.outputs for it in calls]
                return await queue.submit(call, op, Batch(self, outputs, submission))
            return [self._own_job(*job) for job in await call(op, self._submit_timeout)]

    def _op(
        self, calls: list[PreparedCall], receipts: list[str] | None = None, is_many: bool = False
    ) -> Op:
        """Returns the operation that submits calls, after :meth:`_link` has seen them."""
        return Op.recipe("task_submit", self._app.root, self._template, calls, receipts, is_many)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name} in {self._app.root}>"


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
        # A module that is imported late can still declare schedules beside its own tasks.
        self._is_defined_late = app._is_in_use
        functools.update_wrapper(self, function, updated=())  # type: ignore[arg-type]

    def __reduce__(self) -> str:
        """Pickles the task by name, like a function, so that ``multiprocessing`` can call it."""
        return getattr(self._function, "__qualname__", self.name)

    @checks_option_names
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

        Call this method where the task is defined. Once the application has submitted a job or
        started a worker, it raises :class:`RuntimeError` for a task that was defined before that.
        A running program stores a schedule with :meth:`App.add_schedule`.

        :param name: The name of the schedule. The default is the task's name.
        :param cron: A cron expression with five fields, or a shortcut such as ``@daily``.
        :param zone: The time zone of ``cron``, as a name or a ``ZoneInfo``. The default is UTC.
        :param every: The interval between jobs, at least 0.1 seconds.
        :param args: The positional arguments of each job.
        :param kwargs: The keyword arguments of each job.
        :param missed: The policy for due times at which no worker process was running.
        :param skip_overlap: Whether to skip a due time while the previous job is unfinished.
        """
        if self._app._is_in_use and not self._is_defined_late:
            raise RuntimeError(
                f"task {self.name}: schedule() only declares a schedule for workers that have yet "
                "to start, but the App has already submitted a job or started a worker; call it "
                "where the task is defined, or store the schedule now with app.add_schedule"
            )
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
        self._template.declare(json.dumps([define_schedule(name, self, options)]))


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
