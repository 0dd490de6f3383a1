"""The ownership of a native recipe, from the call that starts it until the caller has it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any

from .._native import Op


class Startup(ABC):
    """One attempt to start a native recipe, such as a held lock.

    A signal handler can raise between any two steps, so the caller may never see the recipe's
    handle. That handle equals the operation's ticket, which we reserve in advance. This lets
    :meth:`abandon` undo the attempt however far it has got.
    """

    def __init__(
        self,
        client: Any,
        op: Op,
        stop_op: str,
        timeout: float | None = None,
        backlog: str | None = None,
    ) -> None:
        self._client, self._op, self._stop_op = client, op, stop_op
        self._timeout, self._backlog = timeout, backlog
        self._ticket: int = client._native.reserve()

    @abstractmethod
    def _follow(self) -> None:
        """Registers for the recipe's events, before the operation is submitted."""

    @abstractmethod
    def _convert(self, value: Any) -> Any:
        """Converts the result, which is ``None`` if the operation has started nothing."""

    def run(self) -> Any:
        """Submits the operation, and returns its converted result."""
        try:
            self._client._listen()
            self._follow()
            return self._client._submit(
                self._op,
                self._convert,
                ticket=self._ticket,
                abandon=self._stop,
                timeout=self._timeout,
                backlog=self._backlog,
            )
        except BaseException:
            self.abandon()
            raise

    def abandon(self) -> None:
        """Cancels the operation, or stops the recipe that it has started."""
        self._client._native.abandon(self._ticket)
        self._client._router.disarm(self._ticket)

    def _stop(self, value: Any) -> Any:
        """Stops a recipe whose result arrived after the caller had stopped waiting."""
        if value is None:
            self._client._router.disarm(self._ticket)
            return None
        return self._client._submit(Op.recipe(self._stop_op, self._ticket))
