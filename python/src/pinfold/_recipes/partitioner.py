"""Items spread over the members of a group."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._client.backlog import Backlog
from .._native import Op
from .._vocabulary import InvalidArgumentError, RecipeEvent, RecipeEventKind
from .followed import Followed
from .partition_run import Ownership, PartitionRun


class _PartitionBacklog(Backlog):
    """A backlog that records the token of each item's last gain that the application has read."""

    def __init__(self, limit: int, on_overflow: Callable[[Exception], object]) -> None:
        super().__init__(limit, on_overflow)
        self._tokens: dict[str, int] = {}

    def mark_read(self, event: object) -> None:
        super().mark_read(event)
        if isinstance(event, RecipeEvent) and event.kind is RecipeEventKind.PARTITION_GAINED:
            self._tokens[event.item] = event.token

    def token_of(self, item: object) -> int | None:
        """Returns the recorded token, if any. The native module rejects an item of another type."""
        return self._tokens.get(item) if isinstance(item, str) else None


class Partitioner(Followed):
    """The base class for a partitioner, whose items go either to its events or to one run."""

    _stop_op = "partitioner_close"
    _given_by = "partitioner(client, path, id, items)"
    _gains: _PartitionBacklog
    _discard: Callable[[Exception], None]
    _is_stopped = False
    _run: PartitionRun | None = None

    def _begin(self) -> None:
        self._gains = _PartitionBacklog(self._client._unread_event_limit, self._on_end)
        self._backlog = self._gains

    def _on_event(self, event: RecipeEvent) -> None:
        if self._run is None:
            super()._on_event(event)

    def stop(self) -> None:
        """Stops :meth:`run`, which notifies the work of all items, waits for it, and then leaves.

        This method does not wait. Any thread, a signal handler or the work itself can call it. A
        later call of :meth:`run` leaves the group without calling its work.
        """
        self._is_stopped = True
        if self._run is not None:
            self._run.stop()

    def _close_recipe(self, timeout: float | None) -> Any:
        if self._run is None:
            return super()._close_recipe(timeout)
        self.stop()
        return self._client._submit(Op.recipe("partitioner_stop", self._recipe), timeout=timeout)

    def _create_run(self, kind: type[Ownership]) -> PartitionRun | None:
        """Replaces the events with a run. Returns ``None`` if an earlier run has been stopped."""
        run = PartitionRun(self._client, self._recipe, kind)
        # Unlike an assignment, this lets only one of two threads win.
        is_first = vars(self).setdefault("_run", run) is run
        if not is_first:
            if self._is_stopped:
                return None
            raise InvalidArgumentError("run() can be called only once for a partitioner")

        self._discard(InvalidArgumentError("cannot read a partitioner's events beside run()"))
        # Forget the gains that were read, so that `write` uses the current ownership.
        self._begin()
        if self._is_stopped:
            run.stop()
        return run
