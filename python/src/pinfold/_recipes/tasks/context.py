"""Tracks the running task, to detect a handler that would wait for itself."""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from ..._vocabulary import WouldDeadlockError

if TYPE_CHECKING:
    from .worker import Assignment

current_task: ContextVar[Assignment | None] = ContextVar("pinfold_current_task", default=None)
"""The task that the current handler is processing.

Code that the handler starts inherits this value.
"""


def check_self_wait(client: Any, root: str, worker: str | None = None) -> None:
    """Raises :class:`WouldDeadlockError` if the calling handler would wait for its own task.

    The caller is about to wait until ``worker`` has no tasks. If ``worker`` is ``None``, the caller
    is about to wait for every worker of the queue at ``root``.
    """
    task = current_task.get()
    if task is None or not task._worker._is_current(task):
        return
    owner = task._worker
    # Ignore trailing slashes in the root, as the core does.
    is_same_queue = owner._client is client and owner.root.rstrip("/") == root.rstrip("/")
    if is_same_queue and worker in (None, owner.id):
        raise WouldDeadlockError("a handler cannot wait for its own job to finish")
