"""The worker, which processes the tasks that a master assigns to it."""

from __future__ import annotations

import json
import threading
from collections.abc import Awaitable, Callable
from contextvars import Context, copy_context
from functools import partial
from typing import Any

from ... import _conversion as to
from ... import _vocabulary as vocabulary
from ..._client.limit import milliseconds
from ..._dispatcher import logger
from ..._native import Op, default_id
from ..._option_names import checks_option_names
from ..._vocabulary import ClaimLostError, RecipeEvent, RecipeEventKind
from ...errors import Error
from ..recipe import Recipe
from .context import check_self_wait, current_task
from .coroutines import CoroutineRunner
from .failure import (
    INTERRUPTIONS,
    Ending,
    Fatal,
    GiveBack,
    Stopped,
    ending_of,
    failure_reason,
    log_failure,
)
from .payload import JsonPayload, decoded, encoded
from .shutdown import SHUTDOWN_GRACE_SECONDS

Handler = Callable[["Assignment"], Any]


class Worker(Recipe):
    """A worker for the task queue at ``root``.

    The worker calls a handler with each :class:`Assignment` and commits the return value as the
    task's result. Returning ``None`` commits an empty result, and raising an exception fails the
    attempt. Each call runs in a copy of the :mod:`contextvars` context in which the handler was
    registered.
    """

    _stop_op = "worker_stop"
    # The synchronous and asyncio subclasses start processing a new assignment in this hook.
    _assigned: Callable[[Assignment], None]

    @checks_option_names
    def __init__(
        self,
        client: Any,
        root: str,
        id: str | None = None,
        handler: Handler | None = None,
        *,
        capacity: int = vocabulary.CAPACITY,
        abilities: tuple[str, ...] = (),
        on_event: Callable[[RecipeEvent], object] | None = None,
    ) -> None:
        """Creates a worker. Call :meth:`start` or enter a ``with`` block to run it.

        :param id: The ID of this worker, which must be unique among live workers. If another worker
            has the same ID, this worker waits until that worker is gone. By default, a unique ID is
            generated.
        :param capacity: The maximum number of tasks that the worker processes at the same time.
        """
        super().__init__(client, root, id or default_id(), on_event)
        self.handler, self.capacity, self.abilities = handler, capacity, abilities
        self._named_handlers: dict[str, Handler] = {}
        self._handler_contexts: dict[str, Context] = {}
        self._assignments: dict[str, Assignment] = {}
        # Both the dispatcher thread and the handlers' threads change `_assignments`.
        self._assignments_lock = threading.Lock()

    def task(self, handler: Any = None, *, name: str = "") -> Any:
        """A decorator that registers a handler for the tasks submitted with ``name``.

        Use ``@worker.task`` without arguments for unnamed tasks. Each name can have only one
        handler, and all handlers must be registered before the worker starts.
        """
        if handler is None:
            return partial(self.task, name=name)
        self._add_handler(name, handler)
        return handler

    def json_task(self, function: Any = None, *, name: str = "") -> Any:
        """A decorator that registers a JSON handler. See :meth:`task`.

        The function receives the payload decoded from JSON, and its return value is committed as
        JSON.
        """
        if function is None:
            return partial(self.json_task, name=name)
        self._add_handler(name, self._with_json(function))
        return function

    @staticmethod
    def _with_json(function: Callable[[Any], Any]) -> Handler:
        def handler(assignment: Assignment) -> Any:
            return encoded(assignment._runner.resolve(function(decoded(assignment))))

        return handler

    def _add_handler(self, name: str, handler: Handler) -> None:
        if not callable(handler):
            raise TypeError(f"{handler!r} is not callable; to set a name, pass name={handler!r}")
        if self._started:
            raise RuntimeError(f"worker {self.id} has already started; register handlers first")
        if name in self._named_handlers or (not name and self.handler is not None):
            tasks = f"tasks named {name!r}" if name else "unnamed tasks"
            raise ValueError(
                f"worker {self.id} already has a handler for {tasks}; "
                "use a different name, as in @worker.task(name='mail')"
            )
        self._handler_contexts[name] = copy_context()
        if name:
            self._named_handlers[name] = handler
        else:
            self.handler = handler

    def drain(self, timeout: float | None = None) -> Any:
        """Stops accepting tasks, and waits for the current tasks to finish and the worker to stop.

        Raises :class:`CallTimeoutError` after ``timeout`` seconds, but the drain continues in the
        background. Raises :class:`WouldDeadlockError` if called from one of this worker's handlers,
        which would wait for itself. A handler can call :meth:`pause` instead.
        """
        check_self_wait(self._client, self.root, self.id)
        self._client._guard()
        op = Op.recipe("worker_drain", self._recipe)
        return self._client._submit(op, timeout=timeout)

    def stop(self, timeout: float | None = None) -> Any:
        """Stops the worker, allowing the current tasks up to ``timeout`` seconds to finish.

        Unfinished tasks are returned to the queue, and their attempts do not count. A task whose
        only attempt has begun fails instead.

        By default the worker does not wait. When a ``with`` block exits, it waits for up to 8
        seconds, so that a container exits after SIGTERM before the container runtime kills it.

        Stopping a worker that has already stopped succeeds.
        """
        grace = milliseconds(timeout or 0)
        if grace:
            check_self_wait(self._client, self.root, self.id)
        return self._stop(Op.recipe(self._stop_op, self._recipe, grace))

    def _leave(self) -> Any:
        task = current_task.get()
        # Skip the grace period if one of this worker's handlers is leaving the `with` block,
        # because the handler would wait for itself.
        in_own_handler = task is not None and task._worker is self and self._is_current(task)
        return self.stop(None if in_own_handler else SHUTDOWN_GRACE_SECONDS)

    def _start_op(self) -> Op:
        if self.handler is None and not self._named_handlers:
            raise TypeError(f"worker {self.id} has no handler; pass one or use @worker.task")
        abilities = to.words("abilities", self.abilities)
        names = [*self._named_handlers, *([] if self.handler is None else [""])]
        return Op.recipe("worker_serve", self.root, self.id, self.capacity, abilities, names)

    def _handle(self, event: RecipeEvent) -> None:
        if event.kind is RecipeEventKind.ASSIGNED:
            assignment = Assignment(self, event)
            with self._assignments_lock:
                self._assignments[event.task] = assignment
            context = self._handler_contexts.get(assignment.name, self._context)
            context.copy().run(self._assigned, assignment)
        elif event.kind is RecipeEventKind.REVOKED:
            self._revoke(event.task, event.token, event.reason)
        elif event.kind in (RecipeEventKind.SESSION_LOST, RecipeEventKind.ENDED):
            for assignment in self._assignments.copy().values():
                self._revoke(assignment.task, assignment.token, event.kind.value)

    def _revoke(self, task: str, token: int, reason: str) -> None:
        assignment = self._assignments.get(task)
        if assignment is not None and assignment.token == token and self._done(assignment):
            assignment.reason = reason
            self._revoked(assignment)

    def _done(self, assignment: Assignment) -> bool:
        """Removes an assignment from this worker's table. Returns ``False`` if it was not there."""
        with self._assignments_lock:
            if is_current := self._is_current(assignment):
                del self._assignments[assignment.task]
        return is_current

    def _is_current(self, assignment: Assignment) -> bool:
        return self._assignments.get(assignment.task) is assignment

    def _call(self, assignment: Assignment) -> Any:
        if assignment.revoked:
            # The task was lost while its handler was waiting to run.
            raise GiveBack
        handler = self._named_handlers[assignment.name] if assignment.name else self.handler
        if handler is None:
            raise TypeError(f"the handler of worker {self.id} was unset after the worker started")
        # Each handler runs in its own thread or asyncio task, so it has its own context.
        current_task.set(assignment)
        return handler(assignment)

    @staticmethod
    def _log_unreported(assignment: Assignment, error: Error) -> None:
        """Logs that the outcome of a handler was not recorded."""
        if isinstance(error, ClaimLostError) or assignment.reason is not None:
            logger.info("job %s was given to another worker", assignment.task)
        else:
            logger.warning("job %s could not be reported: %s", assignment.task, error)

    def _ending(self, assignment: Assignment, error: BaseException) -> Ending:
        """Logs the exception of a handler, and describes it for the core."""
        job, attempt = assignment.task, assignment.attempt
        limit = self._client._native.max_attempts(self._recipe, job, assignment.token)
        is_last = limit is not None and attempt >= limit
        log_failure(logger, error, attempt, is_last, job, f"on worker {self.id}")
        return ending_of(error)

    def _revoked(self, assignment: Assignment) -> None:
        """Cancels the handler of a revoked task, if the handler is a coroutine function."""
        assignment._runner.cancel()


class Assignment(JsonPayload):
    """A task that has been assigned to a worker."""

    def __init__(self, worker: Worker, event: RecipeEvent) -> None:
        self._worker = worker
        self._runner = CoroutineRunner()
        self.task = event.task
        """The ID of the task."""
        self.payload = event.payload
        """The payload of the task."""
        self.attempt = event.attempt
        """The attempt number, starting at 1."""
        self.token = event.token
        """The fencing token, which increases with each assignment. Other tasks can share it."""
        self.name = event.item
        """The name of the task's handler, or an empty string if the task is unnamed."""
        self.reason: str | None = None
        """The reason why the task was revoked, or ``None`` if it has not been revoked."""

    @property
    def revoked(self) -> bool:
        """Whether this worker has lost the task. A worker cannot commit the result of a lost task.

        The check uses the local clock, so it works even if the calling code is blocking the
        delivery of events.
        """
        worker = self._worker
        holds = worker._client._native.holds_task
        return self.reason is not None or not holds(worker._recipe, self.task, self.token)

    def progress(self, data: bytes) -> Awaitable[None] | None:
        """Reports progress with up to 16 KiB of ``data``. The report also counts as a heartbeat.

        Frequent reports are coalesced, and only the newest one is written. Raises
        :class:`ClaimLostError` if this worker has lost the task. An ``async def`` handler can await
        this method on either kind of worker.
        """
        op = self._op("worker_progress", data, self.token)
        reported: Awaitable[None] | None = self._runner.adapt(self._worker._client._submit(op))
        return reported

    def _op(self, operation: str, *arguments: Any) -> Op:
        return Op.recipe(operation, self._worker._recipe, self.task, *arguments)

    def _completion(self, result: Any) -> Op:
        try:
            return self._op("worker_complete", b"" if result is None else result, self.token)
        except TypeError as error:
            problem = "the result must be bytes (use @worker.json_task to return other values)"
            raise Fatal(f"{problem}: {failure_reason(error)}") from error

    def _failure(self, error: BaseException) -> Op:
        # The worker itself interrupts the handler of a revoked task, which is not a failure.
        if self.reason is not None and isinstance(error, INTERRUPTIONS):
            error = Stopped()
        return self._op("worker_settle", self.token, json.dumps(self._worker._ending(self, error)))

    def __repr__(self) -> str:
        return f"<Assignment of {self.task}, attempt {self.attempt}>"
