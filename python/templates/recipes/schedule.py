class Schedules:
    """The recurring schedules of the task queue at ``root``.

    The leading :class:`Master` submits exactly one job each time a schedule is due. Every method
    takes a ``timeout`` in seconds. After a timeout, the change may or may not be applied.
    """

    def __init__(self, client: Client, root: str) -> None:
        self._client, self.root = any_client(type(self), client), root

    @operation("schedule_add")
    def add(
        self,
        schedule,
        payload,
        *,
        cron,
        zone,
        every_ms,
        missed,
        skip_overlap: bool = False,
        timeout,
        **options,
    ):
        """{doc}

        :param skip_overlap: Whether to skip a run while the job of the previous run is waiting,
            running or waiting for a retry.
        """
        name = "schedule_add_skip_overlap" if skip_overlap else "schedule_add"
        timing = (cron, zone, every_ms, missed)
        op = Op.recipe(name, self.root, schedule, payload, *timing, *submit_options(options))
        return self._client._submit(op, timeout=timeout)

    @operation("schedule_list")
    def list(self, *, timeout) -> Reply[builtins.list[Schedule]]: ...

    @operation("schedule_remove")
    def remove(self, schedule, *, timeout): ...

    @operation("schedule_pause")
    def pause(self, schedule, *, timeout): ...

    @operation("schedule_resume")
    def resume(self, schedule, *, timeout): ...

    @operation("schedule_run")
    def run(self, schedule, *, timeout): ...
