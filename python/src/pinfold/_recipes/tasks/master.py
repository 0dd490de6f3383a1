"""The master, which assigns tasks to workers."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from ... import _vocabulary as vocabulary
from ..._dispatcher import logger
from ..._native import Op, default_id
from ..._option_names import checks_option_names
from ..._vocabulary import AssignmentStrategy, FreeWorker, RecipeEvent, RecipeEventKind, WaitingTask
from ..recipe import Recipe

Strategy = Callable[[WaitingTask, list[FreeWorker]], Any]
"""A function that returns the ID of the worker for a task, or ``None`` to leave it waiting."""


class Master(Recipe):
    """A master for the task queue at ``root``.

    Any number of masters can run, and one of them is elected as the leader. The leader assigns
    tasks to workers, and reassigns the tasks of a worker that disappears.
    """

    _stop_op = "master_stop"
    # The synchronous and asyncio subclasses call a custom strategy in this hook.
    _wanted: Callable[[Strategy, WaitingTask, list[FreeWorker]], None]

    @checks_option_names
    def __init__(
        self,
        client: Any,
        root: str,
        id: str | None = None,
        *,
        max_attempts: int = vocabulary.MAX_ATTEMPTS,
        strategy: AssignmentStrategy | Strategy = AssignmentStrategy.LEAST_LOADED,
        keep_results_ms: int = vocabulary.KEEP_RESULTS_MS,
        keep_dead_ms: int = vocabulary.KEEP_DEAD_MS,
        max_results: int = 0,
        on_event: Callable[[RecipeEvent], object] | None = None,
    ) -> None:
        """Creates a master. Call :meth:`start` or enter a ``with`` block to run it.

        :param id: The ID of this master, which other clients can see. By default, a unique ID is
            generated.
        :param max_attempts: The maximum number of attempts for tasks that do not set their own
            limit.
        :param strategy: The strategy for choosing a worker for each task. A custom function
            receives the :class:`WaitingTask` and a list with a :class:`FreeWorker` for each
            eligible worker. The function returns the ID of the chosen worker. If the function
            returns ``None`` or raises an exception, the task waits until one of those workers
            changes or a new worker becomes available. Exceptions are logged. While the task waits,
            later tasks with the same ``needs`` also wait, but other tasks are still assigned.
        :param keep_results_ms: The age at which the master deletes a result, in milliseconds. 0
            keeps results forever.
        :param keep_dead_ms: The age at which the master deletes a dead letter, in milliseconds. 0
            keeps dead letters forever.
        :param max_results: The number of results above which the master deletes the oldest,
            whatever their age. 0 means no limit.
        :param on_event: A function that is called with each :class:`RecipeEvent`.
        """
        super().__init__(client, root, id or default_id(), on_event)
        self.max_attempts, self.strategy = max_attempts, strategy
        self.keep_results_ms, self.keep_dead_ms = keep_results_ms, keep_dead_ms
        self.max_results = max_results

    def assign(self, task: str, worker: str | None = None) -> Any:
        """Assigns ``task`` to ``worker``, in response to a ``WORKER_WANTED`` event.

        The master emits that event when its strategy is ``AssignmentStrategy.OWN``. If ``worker``
        is ``None``, the task waits until one of the eligible workers changes or a new worker
        becomes available.
        """
        return self._client._submit(Op.recipe("master_assign", self._recipe, task, worker))

    def _start_op(self) -> Op:
        configured = self.strategy
        strategy = (
            configured if isinstance(configured, AssignmentStrategy) else AssignmentStrategy.OWN
        )
        if self._on_event is None:
            self._client._native.mute_task_events(self._recipe)
        retention = (self.keep_results_ms, self.keep_dead_ms, self.max_results)
        return Op.recipe(
            "master_start", self.root, self.id, self.max_attempts, strategy.value, *retention
        )

    def _handle(self, event: RecipeEvent) -> None:
        strategy = self.strategy
        if event.kind is RecipeEventKind.WORKER_WANTED and callable(strategy):
            request = json.loads(event.payload)
            workers = [FreeWorker(**worker) for worker in request.pop("workers")]
            self._context.copy().run(self._wanted, strategy, WaitingTask(**request), workers)

    def _failed(self, task: WaitingTask, error: BaseException) -> None:
        """Logs an exception that a custom strategy raised."""
        message = "the strategy of master %s raised an exception; task %s remains unassigned"
        logger.error(message, self.id, task.task, exc_info=error)


def one_of(workers: list[FreeWorker], chosen: str | None) -> str | None:
    """Returns ``chosen``, or raises :class:`ValueError` if it names an ineligible worker."""
    if chosen is None or any(worker.worker == chosen for worker in workers):
        return chosen
    raise ValueError(f"the strategy chose {chosen!r}, which is not an eligible worker for the task")
