class Results(_Events[RecipeEvent], _recipes.Results):
    """An iterator that yields a :class:`RecipeEvent` for each job that finishes.

    A ``TASK_COMPLETED`` event has the job's ``result``. A ``TASK_DEAD`` event has the cause of the
    failure in ``reason``. If the watch fails, the iterator raises the error.
    """


class TaskQueue:
    """The task queue at ``root``.

    Clients submit jobs and workers process them. The result of each job is committed at most once.

    Every method takes a ``timeout`` in seconds, after which it raises :class:`CallTimeoutError`. A
    method that writes may still take effect, which the error's ``outcome`` reports.

    :param max_waiting: The default for the option of :meth:`submit` with this name, which makes it
        raise :class:`QueueFullError` if more jobs would be waiting.
    """

    @checks_option_names
    def __init__(self, client: Client, root: str, *, max_waiting: int | None = None) -> None:
        self._client, self.root = own_client(type(self), client), root
        self._max_waiting: Any = max_waiting

    @operation("task_queue_submit")
    def submit(self, payload, *, timeout, **options):
        options.setdefault("max_waiting", self._max_waiting)
        return submit(self._client, self.root, payload, timeout=timeout, **options)

    @operation("task_queue_submit")
    def submit_json(self, value: Any, *, timeout, **options):
        """Encodes ``value`` as JSON and submits it as a job. See :meth:`submit`."""
        return self.submit(to_json(value), timeout=timeout, **options)

    @operation("task_queue_submit_many")
    def submit_many(self, payloads, *, keys: Sequence[str] | None = None, timeout, **options):
        """{doc}

        :param keys: One idempotency key for each payload, so that the call can be repeated without
            creating duplicates.
        """
        values = submit_options({"max_waiting": self._max_waiting, **options})
        if keys is None:
            op = Op.recipe(CALL, *values)
        else:
            keys = to.words("keys", keys)
            op = Op.recipe("task_queue_submit_many_keyed", self.root, list(payloads), keys, *values)
        return self._client._submit(op, timeout=timeout)

    @operation("task_queue_result")
    def result(self, task, timeout):
        """{doc}

        :raises TaskFailedError: With the ``cause`` and the reason of the dead letter.
        """
        op = Op.recipe(CALL)
        return wait(self._client, op, TaskResult._make, timeout)

    @operation("task_queue_result")
    def result_json(self, task, timeout) -> Reply[Any]:
        """Waits for a job like :meth:`result`, and returns its result decoded from JSON."""
        op = Op.recipe(CALL)
        return wait(self._client, op, lambda value: json.loads(TaskResult(*value).result), timeout)

    @operation("task_queue_results")
    def results(self, timeout) -> Reply[Results]:
        """Returns an iterator over existing and future results and dead letters.

        The iterator reads a limited number of results ahead, and misses a result that is deleted
        before then. ``timeout`` limits only this call; use ``next(timeout)`` for each event.
        """
        return follow(self._client, Results, CALL, timeout=timeout)

    @operation("task_queue_progress")
    def progress(self, task, timeout) -> Reply[Results]:
        """Returns an iterator over a job's progress reports, which ends when the job finishes.

        Each event has the kind ``TASK_PROGRESS``, and its ``payload`` is the data that the worker
        reported. A report may be skipped if a newer report quickly replaces it. The iterator raises
        the same errors as :meth:`result` if the job does not exist or the servers are unreachable.
        ``timeout`` limits only this call; use ``next(timeout)`` for each event.
        """
        call = (CALL)
        return follow(self._client, Results, *call, timeout=timeout)

    @operation("task_queue_status")
    def status(self, task, timeout): ...

    @operation("task_queue_cancel")
    def cancel(self, task, reason, timeout): ...

    @operation("task_queue_dead_letters")
    def dead_letters(self, after, limit, timeout): ...

    @operation("task_queue_replay")
    def replay(self, task, timeout): ...

    @operation("task_queue_replay_dead")
    def replay_dead(self, causes, timeout): ...

    @operation("task_queue_forget")
    def forget(self, task, timeout): ...

    @operation("task_queue_forget_results")
    def forget_results(self, age_ms, timeout): ...

    @operation("task_queue_forget_dead")
    def forget_dead(self, age_ms, timeout): ...

    @operation("task_queue_pause")
    def pause(self, timeout): ...

    @operation("task_queue_resume")
    def resume(self, timeout): ...

    @operation("task_queue_is_paused")
    def is_paused(self, timeout): ...

    @operation("task_queue_pause_worker")
    def pause_worker(self, worker, timeout): ...

    @operation("task_queue_resume_worker")
    def resume_worker(self, worker, timeout): ...

    @operation("task_queue_metrics")
    def metrics(self, timeout): ...

    @operation("task_queue_counts")
    def counts(self, timeout): ...

    @operation("task_queue_drain_worker")
    def drain_worker(self, worker, timeout):
        """{doc}

        :raises WouldDeadlockError: In a handler of that worker, which would wait for itself.
        """
        check_self_wait(self._client, self.root, worker)
        op = Op.recipe(CALL)
        return wait(self._client, op, timeout=timeout)

    @operation("task_queue_drain")
    def drain(self, timeout):
        """{doc}

        :raises WouldDeadlockError: In a handler of this queue's jobs, which would wait for itself.
        """
        check_self_wait(self._client, self.root)
        op = Op.recipe(CALL)
        return wait(self._client, op, QueueCounts._make, timeout)

    @operation("task_queue_claim", worker=worker or "")
    def claim(self, worker: str | None = None, abilities, timeout) -> Reply[Claim]:
        call = (CALL)
        backlog = f"{self.root.rstrip('/')}/tasks"
        return Acquisition(self._client, Claim, "", *call, timeout=timeout, backlog=backlog).run()


@operation("task_queue_submit")
def submit(client, root, payload, *, timeout, **options):
    values = submit_options(options)
    return client._submit(Op.recipe(CALL, *values), timeout=timeout)
