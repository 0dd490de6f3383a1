"""Gives a worker an ability for as long as a hold lasts."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from .._client.duration import Duration, to_milliseconds
from .._client.waiting import waking_loop
from .._native import Op, ProvidedHold
from .._recipes.held import Hold
from .._recipes.tasks.shutdown import SHUTDOWN_GRACE_SECONDS
from .._vocabulary import ClosedError, InvalidStateError


class Providing:
    """The methods with which a :class:`LocalWorker` provides abilities."""

    _worker: Any
    """The worker of the core, or ``None`` if it is not running."""

    def provide(
        self, ability: str, hold: Hold, *, grace: Duration = SHUTDOWN_GRACE_SECONDS
    ) -> None:
        """Takes the jobs that need ``ability`` for as long as ``hold`` lasts.

        Returns once the hold has ended and every handler that needs the ability has returned. No
        handler starts after the hold has ended. If a ``run`` ends the hold for a move or a stop,
        running handlers have the time ``grace`` to finish, and can still use ``hold.write``. They
        are then cancelled. If the hold is lost or released, they are cancelled at once.

        The job of a cancelled handler returns to the queue without using an attempt, but a job with
        ``max_attempts=1`` fails. A cancelled ``async def`` handler counts as running until its
        calls of :func:`asyncio.to_thread` and ``run_in_executor`` have ended.

        Raises :class:`InvalidArgumentError` if the ability is empty or reserved, if the worker
        already has it, or if it does not fit into the worker's registration. If the worker fails,
        the call raises its error. If it is not running, or stops more than a second before the hold
        ends, the call raises :class:`InvalidStateError`. A worker that has ended does not wait for
        a handler that ignores its cancellation, and neither does this call.
        """
        with self._providing(ability, hold, grace) as (client, op, _):
            client._dispatcher.call_without_polling(op, None)

    async def provide_async(
        self, ability: str, hold: Hold, *, grace: Duration = SHUTDOWN_GRACE_SECONDS
    ) -> None:
        """Like :meth:`provide`, without blocking the event loop.

        A cancellation withdraws the ability as a move does. The call raises
        :class:`asyncio.CancelledError` only after the handlers have returned.
        """
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[BaseException | None] = loop.create_future()

        def receive(succeeded: bool, value: Any) -> None:
            # The call fails if the event loop has been closed.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(ended.set_result, None if succeeded else value)

        cancellation = None
        with self._providing(ability, hold, grace) as (client, op, provided), waking_loop():
            client._dispatcher.submit(op, receive)
            while not ended.done():
                try:
                    await asyncio.shield(ended)
                except asyncio.CancelledError as cancelled:
                    cancellation = cancellation or cancelled
                    provided.withdraw()
            if (error := cancellation or ended.result()) is not None:
                raise error

    @contextmanager
    def _providing(
        self, ability: str, hold: Hold, grace: Duration
    ) -> Iterator[tuple[Any, Op, ProvidedHold]]:
        """Yields the worker's client, the operation to submit to it, and its view of the hold."""
        if not isinstance(hold, Hold):
            raise TypeError(f"hold must be a pinfold.Hold, not {type(hold).__name__}")
        grace_ms = to_milliseconds("grace", grace)
        stopped = f"cannot provide {ability!r}, because the worker is not running"
        if (worker := self._worker) is None:
            raise InvalidStateError(stopped)

        provided = ProvidedHold(hold._client._native, hold._recipe)
        op = Op.recipe("worker_provide", worker._recipe, ability, provided, grace_ms)
        try:
            yield worker._client, op, provided
        except ClosedError:
            # Stopping the worker closes its client.
            raise InvalidStateError(stopped) from None
        finally:
            # An interrupted call must not leave the ability behind.
            provided.withdraw()
