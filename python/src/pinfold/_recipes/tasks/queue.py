"""Submitting tasks, and inspecting and managing a task queue."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from ... import _conversion as to
from ... import _vocabulary as vocabulary
from ..._native import Op
from ..._option_names import checks_option_names, unknown_option
from ..._vocabulary import SUBMIT_OPTIONS, QueueCounts, QueueMetrics, TaskResult
from ..followed import follow
from ..given import own_client
from ..held import Acquisition, wait
from .context import check_self_wait
from .payload import to_json


class TaskQueue:
    """The task queue at ``root``.

    Clients submit tasks and workers process them. The result of each task is committed at most
    once.

    Every method takes a ``timeout`` in seconds, after which it raises :class:`CallTimeoutError`. A
    method that writes may still take effect, which the error's ``outcome`` reports.

    :param max_waiting: The default for the option of :meth:`submit` with this name, which makes it
        raise :class:`QueueFullError` if more tasks would be waiting.
    """

    _results: Callable[..., Any]
    _claim: Callable[..., Any]

    @checks_option_names
    def __init__(self, client: Any, root: str, *, max_waiting: int | None = None) -> None:
        self._client, self.root = own_client(type(self), client), root
        self._max_waiting = max_waiting

    def submit(self, payload: bytes, *, timeout: float | None = None, **options: Any) -> Any:
        """Submits a task and returns its ID. A lost response never causes a duplicate.

        If the call cannot tell whether it created the task, it raises an error whose ``outcome`` is
        ``maybe_applied``.

        :param payload: The payload of the task, up to 1,000,000 bytes.
        :param options: The task's scheduling, retries, deadlines and limits, such as ``priority``
            or ``max_attempts``. See "Submit options" in ``docs/reference/task-queue.md``.
        :raises InvalidArgumentError: If the payload is too large or an option is invalid.
        """
        options.setdefault("max_waiting", self._max_waiting)
        return submit(self._client, self.root, payload, timeout=timeout, **options)

    def submit_json(self, value: Any, *, timeout: float | None = None, **options: Any) -> Any:
        """Encodes ``value`` as JSON and submits it as a task. See :meth:`submit`."""
        return self.submit(to_json(value), timeout=timeout, **options)

    def submit_many(
        self,
        payloads: Iterable[bytes],
        *,
        keys: Sequence[str] | None = None,
        timeout: float | None = None,
        **options: Any,
    ) -> Any:
        """Submits several tasks with the same options, and returns their IDs in order.

        The requests are pipelined. ``keys`` holds one idempotency key per payload, so that the call
        can be repeated without creating duplicates. A single ``key`` for several payloads raises
        :class:`InvalidArgumentError`.
        """
        values = submit_options({"max_waiting": self._max_waiting, **options})
        if keys is None:
            op = Op.recipe("task_queue_submit_many", self.root, list(payloads), *values)
        else:
            keys = to.words("keys", keys)
            op = Op.recipe("task_queue_submit_many_keyed", self.root, list(payloads), keys, *values)
        return self._client._submit(op, timeout=timeout)

    def result(self, task: str, timeout: float | None = None) -> Any:
        """Waits for a task to complete and returns its :class:`TaskResult`.

        Raises :class:`TaskFailedError` with the ``cause`` and the reason if the task became a dead
        letter, :class:`NoNodeError` if the task does not exist or is deleted, and
        :class:`CallTimeoutError` after ``timeout`` seconds. The wait continues in a new session if
        the session expires.
        """
        return self._result(task, timeout, TaskResult._make)

    def result_json(self, task: str, timeout: float | None = None) -> Any:
        """Waits for a task like :meth:`result`, and returns its result decoded from JSON."""
        return self._result(task, timeout, lambda value: json.loads(TaskResult(*value).result))

    def _result(self, task: str, timeout: float | None, convert: Callable[[Any], Any]) -> Any:
        op = Op.recipe("task_queue_result", self.root, task)
        return wait(self._client, op, convert, timeout)

    def results(self, timeout: float | None = None) -> Any:
        """Returns a :class:`Results` iterator over existing and future results and dead letters.

        The iterator reads a limited number of results ahead, and misses a result that is deleted
        before then. ``timeout`` limits only this call; use ``next(timeout)`` for each event.
        """
        return follow(self._client, self._results, "task_queue_results", self.root, timeout=timeout)

    def progress(self, task: str, timeout: float | None = None) -> Any:
        """Returns a :class:`Results` iterator over a task's progress reports until it finishes.

        Each event has the kind ``TASK_PROGRESS``, and its ``payload`` is the data that the worker
        reported. A report may be skipped if a newer report quickly replaces it. The iterator raises
        the same errors as :meth:`result` if the task does not exist or the servers are unreachable.
        ``timeout`` limits only this call; use ``next(timeout)`` for each event.
        """
        call = ("task_queue_progress", self.root, task)
        return follow(self._client, self._results, *call, timeout=timeout)

    def status(self, task: str, timeout: float | None = None) -> Any:
        """Returns a :class:`TaskStatus` with a task's state and the outcome of its last attempt.

        Returns ``None`` if the task does not exist or its result has been deleted.
        """
        op = Op.recipe("task_queue_status", self.root, task)
        return self._client._submit(op, to.task_status, timeout=timeout)

    def cancel(self, task: str, reason: str = "", timeout: float | None = None) -> Any:
        """Cancels a waiting or assigned task, which becomes a dead letter.

        If the task is assigned, its worker is notified. Returns ``False`` if the task had already
        finished or does not exist.
        """
        op = Op.recipe("task_queue_cancel", self.root, task, reason)
        return self._client._submit(op, timeout=timeout)

    def dead_letters(
        self, after: str = "", limit: int = vocabulary.LIMIT, timeout: float | None = None
    ) -> Any:
        """Returns a list of up to ``limit`` :class:`DeadLetter` records, oldest task first.

        To get the next page, pass the last task ID as ``after``. Only dead letters of later tasks
        are then returned.
        """
        op = Op.recipe("task_queue_dead_letters", self.root, after, limit)
        return self._client._submit(op, to.dead_letters, timeout=timeout)

    def replay(self, task: str, timeout: float | None = None) -> Any:
        """Resubmits a dead letter as a new task, deletes the dead letter and returns the new ID.

        Raises :class:`NoNodeError` if the task has no dead letter.
        """
        op = Op.recipe("task_queue_replay", self.root, task)
        return self._client._submit(op, timeout=timeout)

    def replay_dead(self, causes: Sequence[str] = (), timeout: float | None = None) -> Any:
        """Resubmits the dead letters that have one of the ``causes``, and returns the new task IDs.

        The causes are ``failed``, ``vanished``, ``deadline``, ``cancelled`` and ``unreadable``. If
        ``causes`` is empty, all dead letters are replayed, including cancelled tasks.
        """
        op = Op.recipe("task_queue_replay_dead", self.root, to.words("causes", causes))
        return self._client._submit(op, timeout=timeout)

    def forget(self, task: str, timeout: float | None = None) -> Any:
        """Deletes the result or dead letter of a task. Returns ``True`` if one existed."""
        op = Op.recipe("task_queue_forget", self.root, task)
        return self._client._submit(op, timeout=timeout)

    def forget_results(self, age_ms: int, timeout: float | None = None) -> Any:
        """Deletes results older than ``age_ms`` milliseconds and returns how many."""
        op = Op.recipe("task_queue_forget_results", self.root, age_ms)
        return self._client._submit(op, timeout=timeout)

    def forget_dead(self, age_ms: int, timeout: float | None = None) -> Any:
        """Deletes dead letters older than ``age_ms`` milliseconds and returns how many."""
        op = Op.recipe("task_queue_forget_dead", self.root, age_ms)
        return self._client._submit(op, timeout=timeout)

    def pause(self, timeout: float | None = None) -> Any:
        """Pauses the queue. No tasks are assigned or claimed until the queue is resumed."""
        op = Op.recipe("task_queue_pause", self.root)
        return self._client._submit(op, timeout=timeout)

    def resume(self, timeout: float | None = None) -> Any:
        """Resumes a paused queue."""
        op = Op.recipe("task_queue_resume", self.root)
        return self._client._submit(op, timeout=timeout)

    def is_paused(self, timeout: float | None = None) -> Any:
        """Returns ``True`` if the queue is paused."""
        op = Op.recipe("task_queue_is_paused", self.root)
        return self._client._submit(op, timeout=timeout)

    def pause_worker(self, worker: str, timeout: float | None = None) -> Any:
        """Stops assigning new tasks to a worker until it is resumed.

        The worker continues its current tasks. The pause also applies to any later worker with the
        same ID.
        """
        op = Op.recipe("task_queue_pause_worker", self.root, worker)
        return self._client._submit(op, timeout=timeout)

    def resume_worker(self, worker: str, timeout: float | None = None) -> Any:
        """Resumes assigning tasks to a paused worker."""
        op = Op.recipe("task_queue_resume_worker", self.root, worker)
        return self._client._submit(op, timeout=timeout)

    def drain_worker(self, worker: str, timeout: float | None = None) -> Any:
        """Pauses a worker and waits until it has no assigned tasks or is not registered.

        Raises :class:`WouldDeadlockError` if the caller is one of that worker's handlers, because
        the handler would wait for itself.
        """
        check_self_wait(self._client, self.root, worker)
        op = Op.recipe("task_queue_drain_worker", self.root, worker)
        return wait(self._client, op, timeout=timeout)

    def drain(self, timeout: float | None = None) -> Any:
        """Waits until no tasks are waiting or assigned, and returns the :class:`QueueCounts`.

        Raises :class:`CallTimeoutError` after ``timeout`` seconds. Raises
        :class:`WouldDeadlockError` if the caller is handling one of the queue's tasks, because the
        handler would wait for itself.
        """
        check_self_wait(self._client, self.root)
        op = Op.recipe("task_queue_drain", self.root)
        return wait(self._client, op, QueueCounts._make, timeout)

    def metrics(self, timeout: float | None = None) -> Any:
        """Returns the queue's depth, oldest task age and latencies as :class:`QueueMetrics`."""
        op = Op.recipe("task_queue_metrics", self.root)
        return self._client._submit(op, QueueMetrics._make, timeout=timeout)

    def counts(self, timeout: float | None = None) -> Any:
        """Returns the number of tasks in each state as :class:`QueueCounts`."""
        op = Op.recipe("task_queue_counts", self.root)
        return self._client._submit(op, QueueCounts._make, timeout=timeout)

    def claim(
        self,
        worker: str | None = None,
        abilities: Sequence[str] = (),
        timeout: float | None = None,
    ) -> Any:
        """Waits for a task, claims it without involving a master and returns the :class:`Claim`.

        ``worker`` is the worker ID to record as the owner of the task. The ID must be unique among
        live workers. If another client is using the ID, the call waits until that client is gone.
        By default, a unique ID is generated. Raises :class:`CallTimeoutError` after ``timeout``
        seconds.
        """
        call = ("task_queue_claim", self.root, worker or "", to.words("abilities", abilities))
        backlog = f"{self.root.rstrip('/')}/tasks"
        claim = Acquisition(self._client, self._claim, "", *call, timeout=timeout, backlog=backlog)
        return claim.run()


def submit(
    client: Any, root: str, payload: bytes, *, timeout: float | None = None, **options: Any
) -> Any:
    """Submits a task to the queue at ``root`` and returns its ID.

    See :meth:`TaskQueue.submit` for the options.
    """
    values = submit_options(options)
    return client._submit(Op.recipe("task_queue_submit", root, payload, *values), timeout=timeout)


def submit_options(options: dict[str, Any]) -> list[Any]:
    """Returns the option values in API table order, with ``None`` for each default."""
    unknown = options.keys() - set(SUBMIT_OPTIONS)
    if unknown:
        raise unknown_option("submit", min(unknown), SUBMIT_OPTIONS)
    if "needs" in options:
        options["needs"] = to.words("needs", options["needs"])
    return [options.get(name) for name in SUBMIT_OPTIONS]
