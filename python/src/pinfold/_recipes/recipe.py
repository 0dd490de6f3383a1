"""What runs in the background until it is stopped, as a master and a worker do."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from contextvars import copy_context
from typing import Any

from .._native import Op
from .._vocabulary import ClosedError, RecipeEvent, RecipeEventKind
from .given import own_client


class Recipe(ABC):
    """A recipe that goes on in the background: what a master and a worker have in common."""

    _stop_op: str
    # What each form needs besides, once there is a client.
    _prepare: Callable[[], None]
    # What each form does at the end; the reason is empty when it was stopped.
    _ended: Callable[[str], None]

    def __init__(
        self,
        client: Any,
        root: str,
        id: str,
        on_event: Callable[[RecipeEvent], object] | None,
    ) -> None:
        self._client, self.root, self.id = own_client(type(self), client), root, id
        self._on_event = None if on_event is None else client._router.checked(on_event)
        self._context = copy_context()
        self._recipe = 0
        self._started = False
        self._prepare()

    @abstractmethod
    def _start_op(self) -> Op: ...

    def start(self, timeout: float | None = None) -> Any:
        """Starts the recipe, and returns it once it runs. A recipe can be started only once."""
        if self._started:
            raise RuntimeError(f"{self.id} has been started before; create a new instance")
        client = self._client
        client._listen()
        recipe = self._recipe = client._native.reserve()

        def started(_: int) -> Any:
            self._started = True
            return self

        def abandon(_: int) -> Any:
            # Its end is not that of the next attempt to start.
            client._router.disarm(recipe)
            self._started = False
            return client._submit(Op.recipe(self._stop_op, recipe))

        # Before it starts, so that all its events are for the thread of the callbacks.
        client._router.follow(recipe, self._event)
        try:
            op = self._start_op()
            return client._submit(op, started, ticket=recipe, abandon=abandon, timeout=timeout)
        except BaseException:
            client._router.disarm(recipe)
            client._native.abandon(recipe)
            raise

    def stop(self, timeout: float | None = None) -> Any:
        """Stops the recipe. After a timeout, it still stops in the background."""
        return self._stop(Op.recipe(self._stop_op, self._recipe), timeout)

    def _stop(self, op: Op, timeout: float | None = None) -> Any:
        """Submits the operation that stops the recipe. Succeeds if the client is closed."""
        try:
            return self._client._submit(op, timeout=timeout)
        except ClosedError:
            if self._client._native.is_open():
                raise
            # Closing the client stops its recipes, so wait for that instead.
            return self._client.close()

    def _leave(self) -> Any:
        """Ends it at the end of a ``with`` block."""
        return self.stop()

    def _event(self, event: RecipeEvent) -> None:
        try:
            self._handle(event)
            if self._on_event is not None:
                self._on_event(event)
        finally:
            if event.kind is RecipeEventKind.ENDED:
                self._ended(event.reason)

    @abstractmethod
    def _handle(self, event: RecipeEvent) -> None:
        """What the recipe itself does about an event."""


def ended_error(reason: str) -> ClosedError:
    """What waiting for a recipe raises when it ended without being stopped."""
    return ClosedError(f"the recipe has ended: {reason}")
