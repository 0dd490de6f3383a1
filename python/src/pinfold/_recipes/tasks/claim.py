"""Tasks claimed from a queue that has no master."""

from __future__ import annotations

from typing import Any

from ..._native import Op
from ..held import Held
from .failure import Fatal, GiveBack, failure_reason, trace
from .payload import JsonPayload, to_json


class Claim(Held, JsonPayload):
    """A claimed task. While this client's session lasts, no other client can complete the task."""

    _called = "task"
    _given_by = "TaskQueue(client, root).claim(worker)"
    _release_op = "claim_release"

    def __init__(
        self,
        client: Any,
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
        """The fencing token, which increases each time the task is assigned or claimed."""
        self.name = name
        """The name of the task's handler, or an empty string if the task is unnamed."""

    def progress(self, data: bytes) -> Any:
        """Reports progress on the task, with up to 16 KiB of ``data``.

        Raises :class:`ClaimLostError` if this client has lost the task, in which case the caller
        should stop working on it.
        """
        return self._client._submit(Op.recipe("claim_progress", self._recipe, data))

    def complete(self, result: bytes) -> Any:
        """Commits the task's result. Raises :class:`ClaimLostError` if the task was lost."""
        return self._settle("claim_complete", result)

    def complete_json(self, value: Any) -> Any:
        """Encodes ``value`` as JSON and commits it as the result. See :meth:`complete`."""
        return self.complete(to_json(value))

    def fail(self, reason: str, retryable: bool = True, trace: str = "") -> Any:
        """Reports that this attempt failed.

        The task is retried until it runs out of attempts, and then becomes a dead letter that
        records ``reason`` and the traceback in ``trace``. If ``retryable`` is false, the task
        becomes a dead letter immediately.
        """
        return self._settle("claim_fail", reason, retryable, trace)

    def _settle(self, operation: str, *arguments: Any) -> Any:
        return self._end_with(Op.recipe(operation, self._recipe, *arguments))

    def _leave(self, error: BaseException | None) -> Any:
        if error is not None and not isinstance(error, GiveBack):
            return self.fail(failure_reason(error), not isinstance(error, Fatal), trace(error))
        return self.release()

    def __repr__(self) -> str:
        return f"<Claim of {self.task}, attempt {self.attempt}>"
