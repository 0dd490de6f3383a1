class Master(flavour.Master):
    """A master for the task queue at ``root``.

    Any number of masters can run, and one of them is elected as the leader. The leader assigns jobs
    to workers, and reassigns the jobs of a worker that disappears.

    A custom strategy runs on the thread of the client's callbacks.  # sync
    A custom strategy can be a function or a coroutine function.  # asyncio
    """

    @checks_option_names
    @operation("master_start")
    def __init__(
        self,
        client,
        root,
        id: str | None = None,
        *,
        max_attempts,
        strategy: AssignmentStrategy | Strategy = AssignmentStrategy.LEAST_LOADED,
        keep_results_ms,
        keep_dead_ms,
        max_results,
        on_event,
    ) -> None:
        """Creates a master. Call :meth:`start` or enter a ``with`` block to run it.

        :param strategy: The strategy for choosing a worker for each job. A custom function receives
            the :class:`WaitingTask` and a list with a :class:`FreeWorker` for each eligible worker.
            The function returns the ID of the chosen worker. If the function returns ``None`` or
            raises an exception, the job waits until one of those workers changes or a new worker
            becomes available. Exceptions are logged. While the job waits, later jobs with the same
            ``needs`` also wait, but other jobs are still assigned.
        """
        super().__init__(client, root, id or default_id(), on_event)
        self.max_attempts, self.strategy = max_attempts, strategy
        self.keep_results_ms, self.keep_dead_ms = keep_results_ms, keep_dead_ms
        self.max_results = max_results

    @operation("master_start")
    def start(self, timeout) -> Reply[Master]:
        """Starts the master, and returns it. A master can be started only once."""
        return super().start(timeout)

    @operation("master_assign")
    def assign(self, task, worker: str | None = None): ...

    @operation("master_stop")
    def stop(self, timeout):
        """{doc}

        If the call times out, the master still stops in the background.
        """
        return super().stop(timeout)
