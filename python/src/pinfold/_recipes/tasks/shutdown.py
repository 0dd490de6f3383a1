"""Runs a master or a worker until the process receives SIGTERM or SIGINT."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any

from ..._client.greenlets import interrupter
from ..._client.limit import seconds
from ..._native import StopRequests
from ..._vocabulary import ClosedError, InvalidHandleError
from .signals import on_signal

SHUTDOWN_GRACE_SECONDS = 8.0
"""The default grace period, which ends before Docker follows SIGTERM with SIGKILL."""


@contextmanager
def _counting_requests(listener: Callable[[int], object]) -> Iterator[StopRequests]:
    """Like :func:`on_signal`, but ignores copies. ``listener`` gets the number of new requests."""
    requests = StopRequests()

    def notify() -> None:
        if count := requests.on_signal():
            listener(count)

    with on_signal(notify):
        # The signal handlers of the process belong to the main thread.
        if threading.current_thread() is threading.main_thread():
            requests.observe_host()
        yield requests


@contextmanager
def _on_stop_request(listener: Callable[[int], object]) -> Iterator[None]:
    """Passes ``listener`` the number of new requests, for each signal that is not a copy.

    The block exits only once no copy can arrive, because that would kill the process.
    """
    with _counting_requests(listener) as requests:
        try:
            yield
        finally:
            time.sleep(requests.remaining_window())


@asynccontextmanager
async def _on_stop_request_async(listener: Callable[[int], object]) -> AsyncIterator[None]:
    """Acts like :func:`_on_stop_request`, without blocking the event loop."""
    with _counting_requests(listener) as requests:
        try:
            yield
        finally:
            await asyncio.sleep(requests.remaining_window())


def run_blocking(recipe: Any, grace: float | None) -> None:
    """Runs a recipe of the synchronous client until it ends or a signal arrives, then stops it."""

    def start() -> None:
        if not recipe._started:
            recipe.start()

    def stop(timeout: float | None) -> None:
        # The handle is invalid if the recipe never started.
        with suppress(InvalidHandleError):
            recipe.stop(timeout)

    seconds(grace)
    recipe._client._guard()
    run_until_signal(start, recipe.wait, stop, grace)


def run_until_signal(
    start: Callable[[], object],
    wait: Callable[[], object],
    stop: Callable[[float | None], object],
    grace: float | None,
    is_working: Callable[[], bool] = lambda: False,
) -> None:
    """Calls ``start`` and ``wait``, which a signal interrupts, and then ``stop``.

    The first signal lets ``start`` finish if ``is_working``, so that a handler that has already
    been called gets its grace period.
    """
    requests = 0
    is_in_step, is_starting = False, True
    callers_error = sys.exc_info()[1]

    def may_interrupt() -> bool:
        # A second exception would break the clean-up after the first. A flag cannot track that,
        # because a finalizer may have swallowed the first.
        error = sys.exc_info()[1]
        is_unwinding = isinstance(error, KeyboardInterrupt) and error is not callers_error
        is_spared = is_starting and requests < 2 and is_working()
        return is_in_step and not is_unwinding and not is_spared

    # Every blocking call of the client can be interrupted.
    interrupt_step = interrupter(may_interrupt)

    def interrupt(count: int) -> None:
        nonlocal requests
        requests += count
        interrupt_step()

    def completes(step: Callable[[], object]) -> bool:
        """Runs ``step``, and returns ``False`` if a signal interrupts it."""
        nonlocal is_in_step
        try:
            try:
                is_in_step = True
                step()
            finally:
                is_in_step = False
        except KeyboardInterrupt:
            return False
        return True

    def serve() -> None:
        nonlocal is_starting
        try:
            if not requests:
                start()
        finally:
            is_starting = False
        if not requests:
            wait()

    with _on_stop_request(interrupt):
        try:
            completes(serve)
        finally:
            has_stopped = completes(lambda: stop(grace if requests < 2 else None))
            # An interrupted return continues, and the next call waits for it within its limits.
            while not has_stopped:
                has_stopped = completes(lambda: stop(None))


async def run_async(recipe: Any, grace: float | None) -> None:
    """Runs a recipe of the asyncio client until it ends or a signal arrives, then stops it."""
    loop = asyncio.get_running_loop()
    steps: list[asyncio.Task[None]] = []
    stops: list[Any] = []
    requests = 0

    def interrupt(count: int) -> None:
        nonlocal requests
        requests += count
        loop.call_soon_threadsafe(lambda: steps[-1].cancel())

    async def completes(coroutine: Coroutine[Any, Any, None]) -> bool:
        """Runs ``coroutine``, and returns ``False`` if a signal interrupts it."""
        step = loop.create_task(coroutine)
        steps.append(step)
        try:
            await asyncio.wait([step])
        finally:
            step.cancel()
        if not step.cancelled():
            step.result()
        return not step.cancelled()

    async def serve() -> None:
        if not recipe._started:
            await recipe.start()
        await recipe.wait()

    async def stop(timeout: float | None) -> None:
        with suppress(InvalidHandleError, ClosedError):
            stops.append(recipe.stop(timeout))
            await stops[-1]

    seconds(grace)
    async with _on_stop_request_async(interrupt):
        try:
            await completes(serve())
        finally:
            if not await completes(stop(grace if requests < 2 else None)):
                while not await completes(stop(None)):
                    # A stop outlives its step. Once it is cancelled too, the return continues, and
                    # the next call waits for it only within its limits.
                    while stops:
                        recipe._client._native.cancel(stops.pop()._ticket)
