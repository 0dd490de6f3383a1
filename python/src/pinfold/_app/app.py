"""The application, which holds the task definitions."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, ParamSpec, Protocol, TypeVar, overload

from .. import _conversion as to
from .._client.duration import Duration
from .._client.table import ClientOptions
from .._option_names import checks_option_names
from .._recipes.tasks.shutdown import SHUTDOWN_GRACE_SECONDS
from .attempt import RunningTask
from .connection import Connection
from .event_loop import RunCoroutine
from .hooks import Hooks
from .importing import refuse_during_import
from .job import Job, JsonData
from .json_form.serializer import Conversions, Serializer
from .json_form.signature import Signature, any_call
from .local_worker import LocalWorker
from .options import (
    DefinitionOptions,
    TaskOptions,
    check_defaults,
    refuse_retry_on,
    timeout_seconds,
)
from .outbox.libraries import database_of
from .outbox.outbox import DEFAULT_TABLE, Outbox, add_outbox
from .retention import DEFAULT_KEEP_RESULTS, Retention
from .scheduling import Scheduling
from .shape import describe_shape
from .task import AsyncTask, DefinedTask, RemoteTask, Task

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ..testing._queue import RecordingQueue

P = ParamSpec("P")
R = TypeVar("R")
Lifespan = TypeVar("Lifespan", bound=Callable[[], object])
Middleware = TypeVar("Middleware", bound=Callable[[RunningTask], object])
SubmitHook = TypeVar("SubmitHook", bound=Callable[[str, dict[str, str]], None])

CONCURRENCY = 8
"""The default number of handlers that a worker in the calling process runs at the same time."""


class TaskDecorator(Protocol):
    """The decorator that ``app.task(...)`` returns."""

    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, function: Callable[P, Coroutine[Any, Any, R]], /
    ) -> AsyncTask[P, R]: ...
    @overload
    def __call__(self, function: Callable[P, R], /) -> Task[P, R]: ...


class RemoteDecorator(Protocol):
    """The decorator that ``app.remote(...)`` returns if it has only options."""

    def __call__(self, function: Callable[P, R], /) -> RemoteTask[P, R]: ...


class App(Scheduling):
    """A set of tasks that share the queue at ``root``.

    Creating an application opens no connection. It connects on first use, once per process and
    again after a fork, and continues in a new session if its session expires. ::

        app = pinfold.App("/shop")

        @app.task(max_attempts=5, time_limit=60)
        def add(x: int, y: int) -> int:
            return x + y

        add.submit(1, 2).result(timeout=10)

    ``pinfold work MODULE:app`` runs the tasks in worker processes.

    :param root: The path of the queue.
    :param hosts: The servers. The default is ``PINFOLD_HOSTS``, or else ``127.0.0.1:2181``.
    :param keep_results: How long results are kept. ``None`` keeps them forever.
    :param keep_failed: How long failed and cancelled jobs are kept. ``None`` keeps them forever.
    :param max_results: The number of results above which the oldest are deleted, whatever their
        age. ``None`` sets no limit.
    :param max_receipts: The number of outbox receipts above which the oldest are removed before
        they are a day old. The default is 200,000.
    :param abilities: The abilities of the application's workers, which tasks can list in ``needs``.
    :param max_waiting: The number of waiting jobs at which ``submit`` raises
        :class:`QueueFullError`. By default there is no limit.
    :param submit_timeout: The default of the task option ``submit_timeout``. ``None`` is no limit.
    :param serializer: Adds types for arguments and results. It maps each class to two functions,
        which convert an instance to JSON data and back: ``{Fraction: (str, Fraction)}``.
    :param task_defaults: Options for every task, including remote ones, such as
        ``{"time_limit": 60}``. A task's own options override them.
    :param client_options: Options of :class:`Client`, such as ``auth`` and ``tls_ca_file``.
    """

    def __init__(
        self,
        root: str,
        hosts: str | None = None,
        *,
        keep_results: Duration | None = DEFAULT_KEEP_RESULTS,
        keep_failed: Duration | None = None,
        max_results: int | None = None,
        max_receipts: int | None = None,
        abilities: Sequence[str] = (),
        max_waiting: int | None = None,
        submit_timeout: Duration | None = None,
        serializer: Conversions | None = None,
        task_defaults: Mapping[str, Any] | None = None,
        **client_options: Unpack[ClientOptions],
    ) -> None:
        if not isinstance(root, str) or not root.startswith("/"):
            raise ValueError(f"invalid root {root!r}: it must be a path such as '/shop'")
        if hosts is not None and not isinstance(hosts, str):
            kind = type(hosts).__name__
            raise TypeError(f"hosts must be a str such as 'zk1:2181,zk2:2181', not {kind}")
        self.root = root
        """The path of the queue."""
        self._retention = Retention(
            keep_results, keep_failed, max_results=max_results, max_receipts=max_receipts
        )
        self._abilities = to.words("abilities", abilities)
        if max_waiting is not None and not (isinstance(max_waiting, int) and max_waiting > 0):
            raise ValueError(f"max_waiting is {max_waiting!r}, but must be a positive int or None")
        self._submit_timeout = timeout_seconds("submit_timeout", submit_timeout)
        self._serializer = Serializer(serializer)
        self._templates = check_defaults("task_defaults", task_defaults, max_waiting)
        self._task_defaults = dict(task_defaults or {})
        expectation = self._retention.expectation(root)
        self._connection = Connection(root, hosts, client_options, expectation)
        self._tasks: dict[str, DefinedTask[..., Any]] = {}
        # Whether a job has been submitted, or a worker has read the schedules.
        self._is_in_use = False
        self._hooks = Hooks()
        self._outboxes: list[Outbox] = []
        # Functions that define further tasks. Only a process that runs a worker calls them.
        self._loaders: list[Callable[[], None]] = []
        self._test_queue: RecordingQueue | None = None
        # A framework's way to run an `async def` task for a blocking caller in eager mode.
        self._run_eagerly: RunCoroutine | None = None

    @overload
    def task(  # type: ignore[overload-overlap]
        self,
        function: Callable[P, Coroutine[Any, Any, R]],
        /,
        *,
        name: str | None = None,
        aliases: Sequence[str] = (),
        **options: Unpack[DefinitionOptions],
    ) -> AsyncTask[P, R]: ...
    @overload
    def task(
        self,
        function: Callable[P, R],
        /,
        *,
        name: str | None = None,
        aliases: Sequence[str] = (),
        **options: Unpack[DefinitionOptions],
    ) -> Task[P, R]: ...
    @overload
    def task(
        self,
        function: None = None,
        /,
        *,
        name: str | None = None,
        aliases: Sequence[str] = (),
        **options: Unpack[DefinitionOptions],
    ) -> TaskDecorator: ...

    def task(
        self,
        function: Any = None,
        /,
        *,
        name: str | None = None,
        aliases: Sequence[str] = (),
        **options: Unpack[DefinitionOptions],
    ) -> Any:
        """A decorator that defines a task. Use it as ``@app.task`` or ``@app.task(...)``.

        A decorator below this one that uses ``functools.wraps`` may supply parameters, by keyword
        or as the first positional arguments. If its wrapper takes ``*args`` or ``**kwargs``, a
        missing argument fails only in the worker, unless the wrapper has a ``__signature__``.
        Annotate a parameter that is supplied by position with its class, and import that class at
        run time. Otherwise optional positional arguments can be converted with the annotations of
        the wrong parameters.

        mypy cannot check the calls of a ``def`` task whose return annotation is a bare ``Any``, so
        use ``object`` there.

        :param name: The name of the task, which must be unique in the application. The default is
            the name of the function.
        :param aliases: Former names of the task. Workers also run the jobs that have these names,
            and the task keeps their keys, their pause and their schedules. If it has a limit, it
            also needs a ``limit_key``.
        :param options: The options of each job, such as ``max_attempts`` and ``time_limit``.
        """
        if function is None:
            return partial(self.task, name=name, aliases=aliases, **options)
        if not callable(function):
            raise TypeError(f"{function!r} is not callable; to set a name, pass name={function!r}")
        name = _name_of(function) if name is None else name
        kind = AsyncTask if inspect.iscoroutinefunction(function) else Task
        aliases = to.words(f"task {name}: aliases", aliases)
        task: DefinedTask[..., Any] = kind(self, name, function, options, aliases)
        for taken in self._tasks.keys() & task._names:
            raise ValueError(
                f"task {taken} is already defined{_location(self._tasks[taken]._function)}; "
                "rename one function, or use @app.task(name=...)"
            )
        task._template.define()
        self._tasks |= dict.fromkeys(task._names, task)
        return task

    @overload
    def remote(self, task: str, /, **options: Unpack[TaskOptions]) -> RemoteTask[..., JsonData]: ...
    @overload
    def remote(
        self, task: Callable[P, R], /, *, name: str | None = None, **options: Unpack[TaskOptions]
    ) -> RemoteTask[P, R]: ...
    @overload
    def remote(
        self, task: None = None, /, *, name: str | None = None, **options: Unpack[TaskOptions]
    ) -> RemoteDecorator: ...

    def remote(
        self,
        task: str | Callable[..., object] | None = None,
        /,
        *,
        name: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> object:
        """Returns a task that another program implements, in any language.

        ``task`` is the task's name, or a function that has its name and signature and is never
        called. With a function, arguments and results are checked and converted. Use it as
        ``@app.remote`` or ``@app.remote(...)``.

        A job inherits the attempts, limits, ``needs`` and ``on_failure`` of the task's definition,
        unless ``options`` mentions them.
        """
        if task is None:
            return partial(self.remote, name=name, **options)
        if isinstance(task, str):
            name, task = task, any_call
        name = _name_of(task) if name is None else name
        refuse_retry_on(name, options)
        return RemoteTask(self, name, task, options)

    def lifespan(self, function: Lifespan, /) -> Lifespan:
        """A decorator for a generator that prepares each worker process, yields and cleans up.

        An ``async def`` generator runs on the handlers' event loop. If the code before ``yield``
        raises, the worker does not start. A failing clean-up is logged.

        The handlers see the context variables that a lifespan sets. A lifespan that returns an
        asynchronous object must be an ``async def`` function or a ``functools.partial`` of one.
        With a ``lambda``, the worker does not start.
        """
        self._hooks.add_lifespan(function)
        return function

    def middleware(self, function: Middleware, /) -> Middleware:
        """A decorator for a generator that runs around each attempt and yields once.

        The generator receives :func:`current_task`, which has the handler's ``args`` and
        ``kwargs``. Its ``yield`` returns the handler's result or raises the handler's exception. It
        can fail the attempt, but can neither replace the result nor suppress a failure. The first
        middleware is the outermost. Both ``def`` and ``async def`` work around either kind of
        handler.

        The result has already been encoded, so changing it has no effect. If the handler returns
        another job's output, the middleware sees that placeholder. If a middleware does not run the
        handler exactly once, the attempt fails with an error that names it.

        A middleware that is written with ``@contextmanager`` reads ``task.result``. If the attempt
        is cancelled while an ``async def`` middleware waits before its ``yield``, the middleware
        receives :class:`asyncio.CancelledError`.
        """
        self._hooks.add_middleware(function)
        return function

    def on_submit(self, function: SubmitHook, /) -> SubmitHook:
        """A decorator for a function that runs in the caller before each job is stored.

        The function receives the name of the task and the job's metadata, which it can change. If
        it raises, nothing is submitted. It does not run for the jobs of a schedule.

        The function cannot be asynchronous. An entry that it sets to ``None`` is left out.
        """
        self._hooks.add_on_submit(function)
        return function

    def outbox(self, database: object, /, *, table: str = DEFAULT_TABLE) -> Outbox:
        """Declares the table that ``task.submit_in`` writes to, and whose rows the workers relay.

        Call it where the application is defined, once for each database. It opens no connection.

        :param database: An SQLAlchemy ``Engine`` or ``AsyncEngine``, a connection of Django, or a
            function that opens a new connection of DB-API or asyncpg. Pinfold's threads open and
            close their own connections with it.
        :param table: The name of the table, which can have the form ``schema.table``.
        """
        return add_outbox(self, database_of(database), table)

    def job(self, id: str) -> Job[JsonData]:
        """Returns the job with this ID. Raises :class:`InvalidArgumentError` if it is malformed.

        The job's result is plain JSON data. ``task.job(id)`` converts it to the task's return type.
        """
        signature = Signature(f"of job {id}", any_call, self._serializer)
        if self._test_queue is not None:
            return self._test_queue.job(id, signature)
        return Job(self._connection, self.root, id, signature, names=())

    @checks_option_names
    def work(
        self, concurrency: int = CONCURRENCY, grace: Duration = SHUTDOWN_GRACE_SECONDS
    ) -> None:
        """Runs the tasks in this process until SIGTERM or SIGINT arrives.

        Unlike ``pinfold work``, this method cannot kill a handler that exceeds its time limit, and
        a handler that crashes the interpreter ends all others.

        :param concurrency: The number of handlers that run at the same time.
        :param grace: How long running handlers get to finish after the signal.
        """
        refuse_during_import("app.work()")
        self.worker(concurrency)._run(grace)

    @checks_option_names
    def worker(self, concurrency: int = CONCURRENCY) -> LocalWorker:
        """Returns a worker that runs the tasks in the background, in a ``with`` block.

        In an ``async with`` block, ``async def`` handlers run on the caller's event loop.
        """
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency is {concurrency!r}, but must be a positive int")
        return LocalWorker(self, concurrency, self._abilities)

    def close(self) -> None:
        """Closes this process's connection. The next use opens another.

        Submissions that are under way get up to 10 seconds to finish. Applications with the same
        root, servers and client options share a connection, which the last of them closes.

        A program need not call this method before it exits.
        """
        for outbox in self._outboxes:
            outbox._close()
        self._connection.close()

    @property
    def _origin(self) -> object:
        """Identifies the queue in which the IDs of this application's jobs are valid."""
        return self._endpoint.identify(self.root)

    @property
    def _needs_event_loop(self) -> bool:
        has_async_task = any(isinstance(task, AsyncTask) for task in self._tasks.values())
        return has_async_task or self._hooks.need_event_loop

    def _task_named(self, name: str) -> RemoteTask[..., Any]:
        return self._tasks.get(name) or self.remote(name)

    def _load_tasks(self) -> None:
        """Completes the set of tasks before a worker starts. Exceptions are not caught."""
        while self._loaders:
            self._loaders[0]()
            del self._loaders[0]

    def _describe_schedules(self) -> str:
        """Returns the schedules as JSON, for a worker. Every ``on_failure`` task is defined."""
        self._is_in_use = True
        return self._templates.schedules()

    def _describe_tasks(self) -> str:
        """Returns the definitions from which remote jobs inherit their options, as JSON."""
        shapes = {
            name: shape
            for name, task in self._tasks.items()
            if name == task.name
            and task._options.get("needs")
            and (shape := describe_shape(task._function, self._serializer))
        }
        return self._templates.definitions(shapes)

    @property
    def _aliases(self) -> dict[str, str]:
        """The current name for each former name of a task."""
        return {name: task.name for name, task in self._tasks.items() if name != task.name}

    def _check_has_tasks(self) -> None:
        if not self._tasks:
            raise ValueError(
                f"the App at {self.root} has no tasks; import the modules that use @app.task"
            )

    def __repr__(self) -> str:
        return f"<App {self.root}>"


def _name_of(function: Callable[..., Any]) -> str:
    name: str = getattr(function, "__name__", "<unnamed>")
    if name.startswith("<"):
        raise ValueError(f"{function!r} has no name; pass name= to define it as a task")
    return name


def _location(function: Callable[..., Any]) -> str:
    code = getattr(inspect.unwrap(function), "__code__", None)
    return "" if code is None else f" at {code.co_filename}:{code.co_firstlineno}"
