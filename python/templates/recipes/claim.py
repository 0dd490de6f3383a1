class Claim(_Held, JsonPayload):
    """A claimed job. While this client's session lasts, no other client can complete the job.

    As a context manager, it fails the attempt if the block raises. If the block neither completes
    nor fails the job, the job returns to the queue.
    The block is cancelled if the job is lost.  # asyncio
    """

    _called = "task"
    _given_by = "TaskQueue(client, root).claim(worker)"
    _release_op = "claim_release"

    def __init__(
        self,
        client: Client,
        recipe: int,
        task: str,
        payload: bytes,
        attempt: int,
        token: int,
        name: str = "",
    ) -> None:
        super().__init__(client, recipe)
        self.task, self.payload, self.attempt = task, payload, attempt
        self.token = token
        """The fencing token, which increases each time the job is assigned or claimed."""
        self.name = name
        """The name of the job's handler, or an empty string if the job is unnamed."""

    @operation("claim_progress")
    def progress(self, data): ...

    @operation("claim_complete")
    def complete(self, result):
        return self._end_with(Op.recipe(CALL))

    def complete_json(self, value: Any) -> Reply[None]:
        """Encodes ``value`` as JSON and commits it as the result. See :meth:`complete`."""
        return self.complete(to_json(value))

    @operation("claim_fail")
    def fail(self, reason, retryable, trace):
        return self._end_with(Op.recipe(CALL))

    def _leave(self, error: BaseException | None) -> Any:
        if error is not None and not isinstance(error, GiveBack):
            return self.fail(failure_reason(error), not isinstance(error, Fatal), trace(error))
        return self.release()

    def __repr__(self) -> str:
        return f"<Claim of {self.task}, attempt {self.attempt}>"
