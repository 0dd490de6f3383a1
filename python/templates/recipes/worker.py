if TYPE_CHECKING:
    # Both kinds of worker create the same class, whose `progress` adapts to the handler.
    class Assignment(_recipes.Assignment):
        """A job that has been assigned to a worker."""

        def progress(self, data: bytes) -> Reply[None]: ...  # noqa: D102

else:
    Assignment = _recipes.Assignment

_Handler = TypeVar("_Handler", bound=Callable[[Assignment], Any])
_Function = TypeVar("_Function", bound=Callable[[Any], Any])


class Worker(flavour.Worker):
    """A worker for the task queue at ``root``.

    The worker calls a handler with each :class:`Assignment`, and commits the bytes that it returns
    as the job's result. Returning ``None`` commits an empty result, and raising an exception fails
    the attempt. Each call runs in a copy of the :mod:`contextvars` context in which the handler was
    registered.

    # sync:
    Each call runs on its own thread. An ``async def`` handler runs on a new event loop in that
    thread, and is cancelled if its job is revoked.
    # asyncio:
    An ``async def`` handler is cancelled if its job is revoked. Any other cancellation fails the
    attempt. A plain function runs directly on the event loop, and blocks the loop until it returns.

    Run blocking handlers on :class:`pinfold.Worker`. A thread of ``asyncio.to_thread`` keeps
    running after a cancellation, and does not count towards ``capacity``.
    # both:
    """

    @checks_option_names
    @operation("worker_start")
    def __init__(
        self,
        client,
        root,
        id: str | None = None,
        handler: Callable[[Assignment], bytes | Awaitable[bytes | None] | None] | None = None,
        *,
        capacity,
        abilities: tuple[str, ...] = (),
        on_event,
    ) -> None:
        """Creates a worker. Call :meth:`start` or enter a ``with`` block to run it.

        :param abilities: The abilities of this worker, which are matched against each job's
            ``needs``.
        """
        super().__init__(
            client,
            root,
            id,
            handler,  # type: ignore[arg-type]
            capacity=capacity,
            abilities=abilities,
            on_event=on_event,
        )

    if TYPE_CHECKING:
        @overload
        def task(
            self, handler: None = None, *, name: str = ""
        ) -> Callable[[_Handler], _Handler]: ...
        @overload
        def task(self, handler: _Handler, *, name: str = "") -> _Handler: ...
        def task(self, handler: Any = None, *, name: str = "") -> Any: ...  # noqa: D102

        @overload
        def json_task(
            self, function: None = None, *, name: str = ""
        ) -> Callable[[_Function], _Function]: ...
        @overload
        def json_task(self, function: _Function, *, name: str = "") -> _Function: ...
        def json_task(self, function: Any = None, *, name: str = "") -> Any: ...  # noqa: D102

    @operation("worker_start")
    def start(self, timeout) -> Reply[Worker]:
        """Registers the worker, and returns it. A worker can be started only once.

        If a live worker has the same ID, the call waits until that worker is gone, even if it
        belongs to this client.
        """
        return super().start(timeout)

    @operation("worker_pause")
    def pause(self): ...

    @operation("worker_resume")
    def resume(self): ...

    @operation("worker_drain")
    def drain(self, timeout):
        """{doc}

        If the call times out, the drain continues in the background.

        :raises WouldDeadlockError: In one of this worker's handlers, which can call :meth:`pause`
            instead.
        """
        return super().drain(timeout)

    @operation("worker_stop")
    def stop(self, timeout):
        """{doc}

        When a ``with`` block exits, the worker waits for up to 8 seconds. This limit lets a
        container exit after SIGTERM before the container runtime kills it.

        :param timeout: The time that the current jobs have to finish, in seconds. By default, the
            worker does not wait.
        """
        return super().stop(timeout)
