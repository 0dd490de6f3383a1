"""The backend for Django's task framework."""

from __future__ import annotations

import json
import re
import sys
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib import import_module
from typing import Any, ParamSpec, TypeVar, cast

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.tasks import (
    DEFAULT_TASK_BACKEND_ALIAS,
    Task,
    TaskResult,
    TaskResultStatus,
    task_backends,
)
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils.module_loading import autodiscover_modules, import_string

from .._app.app import App
from .._app.connection import complete
from .._app.options import check_defaults
from .._app.task import DefinedTask, PreparedCall
from .._conversion import words
from .._native import Op, OutboxTable
from ._handlers import handler_of
from ._outbox import add_outboxes, find_row
from ._project import ensure_django, manage_connections
from ._results import (
    AnyResult,
    AnyTask,
    from_job,
    from_row,
    metadata_of,
    new_result,
    stamp_enqueued,
    to_task_error,
    update,
)
from ._transactions import after_commit, submit_through_outbox, uses_outbox

P = ParamSpec("P")
R = TypeVar("R")

_ID = re.compile("[0-9a-f]{32}")

# Django creates a backend for each thread, but a process needs only one App for each alias.
_apps: dict[str, tuple[Mapping[str, Any], App]] = {}
_lock = threading.Lock()


class Backend(BaseTaskBackend):
    """Stores Django's tasks in a Pinfold queue.

    Inside a transaction, ``enqueue`` stores the job only when the transaction commits. If
    ``pinfold.django`` is installed, the job commits together with the transaction.

    ``OPTIONS`` takes the arguments of :class:`pinfold.App`, and also:

    - ``task_options``: options for every job, such as ``max_attempts`` and ``time_limit``.
    - ``worker_queues``: the queues that a worker serves. The default is all of ``QUEUES``.
    - ``modules``: further modules that define tasks, which a worker imports.
    """

    supports_async_task = True
    supports_defer = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        with _lock:
            if alias not in _apps or _apps[alias][0] != params:
                _apps[alias] = (params, self._create_app())
            self.app = _apps[alias][1]
            """The application that holds the backend's tasks. Add hooks to it."""

    def _create_app(self) -> App:
        options = {"root": f"/django/{self.alias}", **self.options}
        options.pop("modules", None)
        served = set(options.pop("worker_queues", None) or self.queues)
        try:
            defaults, own = options.get("task_defaults"), options.pop("task_options", None)
            check_defaults("task_defaults", defaults)
            check_defaults("task_options", own)
            if {**(defaults or {}), **(own or {})}.get("submit_once"):
                raise ValueError("submit_once cannot apply, because each enqueue has a new ID")
            if unknown := served - self.queues:
                raise ValueError(f"worker_queues has {min(unknown)!r}, which is not in QUEUES")
            if self._is_routed:
                options["abilities"] = [*options.get("abilities", ()), *map(_ability, served)]
            app = App(**options)
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"TASKS[{self.alias!r}]['OPTIONS']: {error}") from None
        app._loaders.append(self._load_tasks)
        manage_connections(app)
        add_outboxes(app)
        return app

    @property
    def _is_routed(self) -> bool:
        # If QUEUES is empty, every name is valid, so a worker cannot list its queues.
        return bool(self.queues)

    def _load_tasks(self) -> None:
        autodiscover_modules("tasks")
        urls = getattr(settings, "ROOT_URLCONF", None)
        for name in filter(None, [urls, *self.options.get("modules", ())]):
            import_module(name)
        # The tasks of other backends count too, because `Task.using` can select this one.
        for task in _tasks_in(sys.modules.values()):
            self._define(task)

    def _define(self, task: AnyTask) -> DefinedTask[..., Any]:
        """Returns the task of the App that runs ``task``."""
        name = task.module_path
        if name not in self.app._tasks:
            handler = handler_of(task, self.alias)
            with _lock:
                if name not in self.app._tasks:
                    self.app.task(handler, name=name, **self.options.get("task_options", {}))
        return self.app._tasks[name]

    def enqueue(self, task: Task[P, R], args: Any, kwargs: Any) -> TaskResult[P, R]:
        """Stores a call of ``task``, now or when the current transaction commits."""
        self.validate_task(task)
        # The ID must be known before the commit, so it is the job's key instead of the job's ID.
        # It is also the ID of the job's row in an outbox.
        result = new_result(task, OutboxTable.new_id(), args, kwargs)
        defined = self._define(task)
        needs = defined._options.get("needs")
        if self._is_routed:
            needs = _with_ability(needs, _ability(task.queue_name))
        run_after = task.run_after and task.run_after.astimezone()
        configured = defined.options(
            priority=int(task.priority),
            not_before=run_after,
            needs=needs,
            metadata={**defined._options.get("metadata", {}), **metadata_of(result)},
        )
        if uses_outbox(self.app):
            self._write_row(configured, result)
        else:
            self._store_after_commit(configured, result)
        return cast("TaskResult[P, R]", result)

    def _write_row(self, task: DefinedTask[..., Any], result: AnyResult) -> None:
        def prepare(submission: ExitStack) -> PreparedCall:
            prepared = task._prepare_job(tuple(result.args), result.kwargs, submission)
            return _identified(task, prepared, result)

        announce = partial(task_enqueued.send_robust, type(self), task_result=result)
        submit_through_outbox(task, prepare, result.id, announce)

    def _store_after_commit(self, task: DefinedTask[..., Any], result: AnyResult) -> None:
        with ExitStack() as preparing:
            preparing.enter_context(self._announcing(result))
            prepared = task._prepare_job(tuple(result.args), result.kwargs, preparing)
            submission = preparing.pop_all()

        def store() -> None:
            calls = [_identified(task, prepared, result)]
            with submission:
                complete(task._send(self.app._endpoint.submit_blocking, calls, submission))

        after_commit(task, store)

    @contextmanager
    def _announcing(self, result: AnyResult) -> Iterator[None]:
        """Sends ``task_enqueued`` once the job is stored, or records why it was refused."""
        try:
            yield
        except Exception as error:
            result.errors.append(to_task_error(error))
            if getattr(error, "outcome", None) != "maybe_applied":
                update(result, status=TaskResultStatus.FAILED, enqueued_at=None)
            raise
        task_enqueued.send(type(self), task_result=result)

    def get_result(self, result_id: str) -> AnyResult:
        """Returns the current state of a job, until ``keep_results`` has passed after its end."""
        if not isinstance(result_id, str) or not _ID.fullmatch(result_id):
            raise TaskResultDoesNotExist(result_id)
        # A row is deleted after its job has been stored, so this order cannot miss both.
        if (row := find_row(self.app, result_id)) is not None:
            return from_row(_import_task(row.task), self.alias, row)
        if (found := self._find(result_id)) is None:
            raise TaskResultDoesNotExist(result_id)
        job, data = found
        return from_job(_import_task(job["name"]), self.alias, job, data)

    def _find(self, key: str) -> tuple[dict[str, Any], bytes] | None:
        op = Op.recipe("app_find", self.app.root, key)
        found = complete(self.app._endpoint.call_blocking(op, None))
        return None if found is None else (json.loads(found[0]), found[1])


def _identified(task: DefinedTask[..., Any], call: PreparedCall, result: AnyResult) -> PreparedCall:
    """Adds the ID of a result to the call of its job, and the present time."""
    metadata = task._options["metadata"] if call.metadata is None else call.metadata
    return call._replace(id=result.id, metadata=metadata | stamp_enqueued(result))


def _tasks_in(modules: Iterable[object]) -> Iterator[AnyTask]:
    for module in list(modules):
        for value in list(getattr(module, "__dict__", {}).values()):
            # `isinstance` would evaluate Django's lazy objects.
            if issubclass(type(value), Task):
                yield value


def _import_task(name: str) -> AnyTask:
    """Returns the task of the function ``name``. Raises :class:`ImportError` if it has none."""
    if isinstance(found := import_string(name), Task):
        return found
    # After `send_later = task(send)`, the name still refers to the function. The task is usually
    # in the same module.
    for task in _tasks_in([sys.modules[name.rpartition(".")[0]], *sys.modules.values()]):
        if task.module_path == name:
            return task
    raise ImportError(f"{name} is not a task; import the module that makes it one")


def _with_ability(needs: Any, ability: str) -> Any:
    """Adds an ability to the option ``needs``, which may be a function."""
    if not callable(needs):
        return [*(needs or ()), ability]
    return lambda *args, **kwargs: [*words("needs", needs(*args, **kwargs)), ability]


def _ability(queue: str) -> str:
    return f"queue:{queue}"


def configured_app() -> App:
    """Returns the App of the default backend, or else of the only :class:`Backend`."""
    ensure_django()
    ours = {each.alias: each.app for each in task_backends.all() if isinstance(each, Backend)}
    if len(ours) == 1:
        return ours.popitem()[1]
    if DEFAULT_TASK_BACKEND_ALIAS in ours:
        return ours[DEFAULT_TASK_BACKEND_ALIAS]
    raise ImproperlyConfigured(
        f"TASKS has {len(ours)} backends of the class pinfold.django.Backend, and none is the "
        "default; configure one, or give `pinfold work` a module that sets "
        "app = task_backends[ALIAS].app"
    )
