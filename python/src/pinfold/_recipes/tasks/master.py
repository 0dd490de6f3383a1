"""The master, which assigns tasks to workers."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any

from ..._dispatcher import logger
from ..._native import Op
from ..._vocabulary import AssignmentStrategy, FreeWorker, RecipeEvent, RecipeEventKind, WaitingTask
from ..recipe import Recipe

Strategy = Callable[[WaitingTask, list[FreeWorker]], str | Awaitable[str | None] | None]
"""A function that returns the ID of the worker for a task, or ``None`` to leave it waiting."""


class Master(Recipe):
    """The base class for a master, which asks a custom strategy for the worker of each job."""

    max_attempts: int
    strategy: AssignmentStrategy | Strategy
    keep_results_ms: int
    keep_dead_ms: int
    max_results: int
    assign: Callable[..., Any]
    _stop_op = "master_stop"
    # The synchronous and asyncio subclasses call a custom strategy in this hook.
    _wanted: Callable[[Strategy, WaitingTask, list[FreeWorker]], None]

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
        message = "the strategy of master %s raised an exception; job %s remains unassigned"
        logger.error(message, self.id, task.task, exc_info=error)


def one_of(workers: list[FreeWorker], chosen: str | None) -> str | None:
    """Returns ``chosen``, or raises :class:`ValueError` if it names an ineligible worker."""
    if chosen is None or any(worker.worker == chosen for worker in workers):
        return chosen
    raise ValueError(f"the strategy chose {chosen!r}, which is not an eligible worker for the job")
