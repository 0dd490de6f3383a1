"""The parts of the recipes that call the application's code or wait for it, with asyncio."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, Generic, TypeVar

from .. import _recipes
from .._client.limit import LATE
from .._native import Op
from .._stream import AsyncStream
from .._vocabulary import (
    CallTimeoutError,
    CancelledError,
    ClosedError,
    FreeWorker,
    InvalidHandleError,
    Outcome,
    RecipeEvent,
    WaitingTask,
)
from ..asyncio.answer import Answer
from ..asyncio.cancellation import Block, cancelling
from ..asyncio.client import Client
from ..asyncio.executor_calls import ExecutorCalls
from ..errors import Error
from .election import Candidate
from .followed import STOPPED
from .recipe import ended_error
from .tasks.master import Strategy, one_of
from .tasks.payload import decoded, encoded
from .tasks.shutdown import SHUTDOWN_GRACE_SECONDS, run_async
from .tasks.worker import Assignment

_T = TypeVar("_T")
_Self = TypeVar("_Self")
_Held = TypeVar("_Held", bound="Held")
_Running = TypeVar("_Running", bound="_Background")


class Held(_recipes.Held):
    """A resource whose ``async with`` block is cancelled by a loss, and ends with a release."""

    def _prepare(self) -> None:
        self._over: AsyncStream[None] = AsyncStream(self._client._attend)
        self._block: Block | None = None

    async def wait_lost(self, timeout: float | None = None) -> str:
        """Waits until the resource is lost or released, for at most ``timeout`` seconds.

        Returns the reason for the loss, or an empty string if the resource was not lost.
        """
        await self._over.next(timeout)
        if self.reason is None and not self._released and not self.held:
            # The local clock shows the loss before its event arrives.
            return "its session may be over"
        return self.reason or ""

    def _lost(self) -> None:
        self._over.end()
        if self._block is not None and not self._released:
            self._block.cancel(str(self._lost_error()))

    async def __aenter__(self: _Held) -> _Held:
        if self._ends_quietly and self.reason is not None:
            # A term can be lost just before its block, which must not end the loop over `terms()`.
            # The block is cancelled at its first `await` instead.
            asyncio.get_running_loop().call_soon(self._lost)
        else:
            self._check_entry()
        self._block = Block()
        self._alarm.enter()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, _: object) -> bool | None:
        self._alarm.exit()
        block, self._block = self._block, None
        if block is not None and block.exit(error):
            if self._ends_quietly:
                return True
            raise self._lost_error() from error
        is_end = self._absorb(error)
        if self._is_open:
            with self._leaving(kind is not None):
                await self._leave(error)
        elif self.reason is not None and kind is None and not self._ends_quietly:
            raise self._lost_error()
        return is_end


class Scope(_recipes.Scope, Generic[_T]):
    """A context manager that acquires a resource on entry and releases it on exit.

    Entering it again before its block has ended raises ``RuntimeError``.
    """

    async def __aenter__(self) -> _T:
        startup = self._prepare()
        try:
            self._begin(startup)
            self._held = await startup.run()
            held: _T = await self._held.__aenter__()
            return held
        except BaseException:
            self._fail(startup)
            raise

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> bool | None:
        return bool(await self._end().__aexit__(kind, error, trace))


async def run_election(
    election: _recipes.LeaderElection,
    work: Callable[[Any], Awaitable[_T]],
    data: bytes,
    stop_on_signals: bool,
) -> _T | None:
    """Implements ``LeaderElection.run``."""
    with election._stoppable(work, stop_on_signals) as candidate:
        async with aclosing(terms(candidate, data, None)) as won:
            async for term in won:
                if candidate.is_stopped or not term.held:
                    continue
                async with ExecutorCalls(term):
                    with candidate.working(term), Block() as block:
                        term.on_lost(block.cancel)
                        result = work(term)
                        value = await result if inspect.isawaitable(result) else result
                        if candidate.is_stopped or not term._was_cut_short:
                            return value
    return None


async def terms(
    candidate: Candidate, data: bytes, timeout: float | None
) -> AsyncGenerator[Any, None]:
    """Yields each term of ``candidate``, and leaves the election at the end."""
    await candidate.begin(data)
    try:
        while not candidate.is_stopped and (term := await candidate.next_term(timeout)):
            candidate.term = term
            yield term
    except Error:
        if candidate._client._native.is_open():
            raise
    finally:
        with suppress(Error):
            await candidate.end()


class Events(AsyncStream[_T], _recipes.Followed):
    """An iterator over a recipe's events, whose block stops the recipe on exit."""

    def __init__(self, client: Client, recipe: int) -> None:
        super().__init__(client._attend)
        self._client, self._recipe = client, recipe

    async def __aenter__(self: _Self) -> _Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._exit_async_block()


class TreeCache(Events[RecipeEvent], _recipes.TreeCache):
    """An iterator over a cache's changes."""

    async def next(self, timeout: float | None = None) -> RecipeEvent | None:
        """Returns the next change, or ``None`` at the end or after ``timeout`` seconds."""
        if self._listener is not None:
            return await super().next(timeout)
        self._client._attend()
        change, is_new = None, False
        with suppress(*STOPPED):
            while change is None and not is_new:
                with self._waiting(timeout) as (reply, is_new):
                    succeeded, value = await reply.next()
                if succeeded:
                    change = self._change(value)
                elif not isinstance(value, CancelledError):
                    raise value
        return change

    def _submit_request(self, op: Op) -> tuple[int, Any]:
        # Unlike a future, a stream survives a cancellation and the end of its event loop.
        reply = self._client._new_stream()
        return self._client._router.submit(op, lambda *result: reply.put(result)), reply


class StateWatch(_recipes.StateWatch):
    """A state watch that can be waited for, and whose block closes it on exit."""

    def close(self, timeout: float | None = None) -> Answer[None]:
        """Stops the watch at once, unless it has ended. A running callback is not waited for."""
        closed: Answer[None] = Answer(loop=asyncio.get_running_loop())

        def finish(reply: asyncio.Future[None]) -> None:
            # Stopping a watch only fails if it has already ended.
            reply.exception()
            if not closed.done():
                closed.set_result(None)

        try:
            self._close_recipe(timeout).add_done_callback(finish)
        except ClosedError:
            closed.set_result(None)
        return closed

    @staticmethod
    def _start_and_wait(client: Any, start: Callable[[], Any]) -> Any:
        started: Answer[StateWatch] = start()
        answer: Answer[StateWatch] = Answer(loop=started.get_loop())
        answer.is_won = True

        async def wait() -> None:
            try:
                watch = await started
                answer.give_back = watch._abandon
                await watch._first_call.next()
            except Exception as error:
                if not answer.done():
                    answer.set_exception(error)
            else:
                if not answer.done():
                    answer.set_result(watch)

        def give_up(_: object) -> None:
            if answer.cancelled():
                waiting.cancel()
                if not started.cancel() and started.give_back is not None:
                    started.result()._abandon()

        waiting = asyncio.run_coroutine_threadsafe(wait(), started.get_loop())
        answer.add_done_callback(give_up)
        return answer

    async def wait(self, timeout: float | None = None) -> bool:
        """Waits until the watch ends, and raises the error if it has failed.

        Returns ``False`` if the watch is still running after ``timeout`` seconds.
        """
        await self._over.next(timeout)
        return bool(self._over.has_ended)

    async def __aenter__(self: _Self) -> _Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._exit_async_block()


class _Background(_recipes.Recipe):
    """A master or a worker, which its block starts on entry and stops on exit."""

    def _prepare(self) -> None:
        self._over: AsyncStream[None] = AsyncStream(self._client._attend)
        self._reason = ""

    async def wait(self, timeout: float | None = None) -> None:
        """Waits until the master or worker has ended.

        Raises :class:`CallTimeoutError` after ``timeout`` seconds, and :class:`ClosedError` if an
        error has ended it.
        """
        await self._over.next(timeout)
        if not self._over.has_ended:
            raise CallTimeoutError(LATE, outcome=Outcome.NOT_APPLIED.value)
        if self._reason:
            raise ended_error(self._reason)

    def _ended(self, reason: str) -> None:
        self._reason = reason
        self._over.end()

    async def __aenter__(self: _Running) -> _Running:
        return self if self._started and not self._over.has_ended else await self.start()

    async def __aexit__(self, *_: object) -> None:
        # The recipe may already have ended.
        with suppress(InvalidHandleError, ClosedError):
            await self._leave()


class Master(_Background, _recipes.Master):
    """A master that calls a custom strategy in a task."""

    def _prepare(self) -> None:
        super()._prepare()
        self._choices: set[asyncio.Task[None]] = set()

    async def run(self) -> None:
        """Starts the master if necessary, and runs it until SIGTERM or SIGINT arrives.

        See :meth:`Worker.run`.
        """
        await run_async(self, None)

    def _wanted(self, strategy: Strategy, task: WaitingTask, workers: list[FreeWorker]) -> None:
        choice = asyncio.ensure_future(self._choose(strategy, task, workers))
        self._choices.add(choice)
        choice.add_done_callback(self._choices.discard)

    async def _choose(
        self, strategy: Strategy, task: WaitingTask, workers: list[FreeWorker]
    ) -> None:
        chosen = None
        try:
            answer: Any = strategy(task, workers)
            answer = await answer if inspect.isawaitable(answer) else answer
            chosen = one_of(workers, answer)
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            if _is_cancelled() or self._over.has_ended:
                raise
            self._failed(task, error)
        # The master may have stopped while the strategy ran.
        with suppress(InvalidHandleError, ClosedError):
            await self.assign(task.task, chosen)

    def _ended(self, reason: str) -> None:
        super()._ended(reason)
        for choice in self._choices:
            choice.cancel()


class Worker(_Background, _recipes.Worker):
    """A worker that calls each handler in its own task."""

    def _prepare(self) -> None:
        super()._prepare()
        self._work: dict[Assignment, asyncio.Task[Op]] = {}

    async def run(self, grace: float = SHUTDOWN_GRACE_SECONDS) -> None:
        """Starts the worker if necessary, and runs it until SIGTERM or SIGINT arrives.

        After the signal, the running handlers get ``grace`` seconds to finish, as with
        :meth:`stop`. A second signal, at least 500 ms later, ends the grace period. The previous
        signal handlers are restored before this method returns. Signals are only handled on the
        main thread.

        Also returns if the worker is stopped in another way. Raises :class:`ClosedError` if an
        error ends the worker.
        """
        await run_async(self, grace)

    @staticmethod
    def _with_json(function: Callable[[Any], Any]) -> Callable[[Assignment], Any]:
        async def handler(assignment: Assignment) -> bytes:
            result = function(decoded(assignment))
            return encoded(await result if inspect.isawaitable(result) else result)

        return handler

    def _assigned(self, assignment: Assignment) -> None:
        work = self._work[assignment] = asyncio.ensure_future(self._attempt(assignment))
        # Report from a callback, which also runs if the task is cancelled before its first step.
        work.add_done_callback(partial(self._report, assignment))

    async def _attempt(self, assignment: Assignment) -> Op:
        try:
            result = self._call(assignment)
            return assignment._completion(await result if inspect.isawaitable(result) else result)
        except (SystemExit, asyncio.CancelledError) as error:
            # asyncio would stop the loop for the first, and may drop the traceback of the second.
            return assignment._failure(error)

    def _report(self, assignment: Assignment, work: asyncio.Task[Op]) -> None:
        """Reports the outcome of a handler. This frees its slot, even if the task was revoked."""
        self._work.pop(assignment, None)
        try:
            op = work.result()
        except BaseException as error:
            op = assignment._failure(error)
        try:
            self._client._submit(op).add_done_callback(partial(self._reported, assignment))
        except Error as error:
            self._log_unreported(assignment, error)
            self._done(assignment)

    def _reported(self, assignment: Assignment, answer: asyncio.Future[None]) -> None:
        if isinstance(error := answer.exception(), Error):
            self._log_unreported(assignment, error)
        self._done(assignment)

    def _revoked(self, assignment: Assignment) -> None:
        work = self._work.pop(assignment, None)
        if work is not None:
            work.cancel()


def _is_cancelled() -> bool:
    """Whether the current task itself is cancelled; Python 3.10 cannot tell."""
    return cancelling(asyncio.current_task()) > 0
