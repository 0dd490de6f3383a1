"""The parts of the recipes that call the application's code or wait for it, by blocking."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from contextvars import copy_context
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .. import _recipes
from .._client.coroutines import cannot_await
from .._client.limit import seconds
from .._client.waiting import wait_in_slices
from .._native import Op
from .._stream import Stream
from .._vocabulary import (
    CancelledError,
    ClosedError,
    FreeWorker,
    InvalidHandleError,
    RecipeEvent,
    WaitingTask,
)
from ..client import Client
from ..errors import Error
from .election import Candidate
from .followed import STOPPED
from .guarded import guarded
from .recipe import ended_error
from .tasks.coroutines import CoroutineRunner
from .tasks.master import Strategy, one_of
from .tasks.shutdown import SHUTDOWN_GRACE_SECONDS, run_blocking
from .tasks.worker import Assignment

_T = TypeVar("_T")
_Self = TypeVar("_Self")
_Held = TypeVar("_Held", bound="Held")
_Running = TypeVar("_Running", bound="_Background")


class Held(_recipes.Held):
    """A resource whose ``with`` block ends with a release, and then reports a loss."""

    def _prepare(self) -> None:
        # An `Event` has a lock, which an interruption could leave locked.
        self._over: Stream[None] = self._client._new_stream()

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until the resource is lost or released, for at most ``timeout`` seconds.

        Returns whether it was lost. Like :attr:`held`, this method uses the local clock, so it also
        detects a loss during a pause of the process.
        """
        self._over.next(timeout)
        return self.reason is not None or not (self._released or self.held)

    def _lost(self) -> None:
        self._over.end()

    def _enter(self) -> Any:
        # A term can be lost just before its block, which must not end the loop over `terms()`.
        if self._released or not self._ends_quietly:
            self._check_entry()
        self._alarm.enter()
        return self

    def _exit(self, kind: object, error: BaseException | None = None, _: object = None) -> bool:
        self._alarm.exit()
        is_end = self._absorb(error)
        if self._is_open:
            with self._leaving(kind is not None):
                self._leave(error)
        elif self.reason is not None and kind is None and not self._ends_quietly:
            raise self._lost_error()
        return is_end

    if TYPE_CHECKING:

        def __enter__(self: _Held) -> _Held: ...

        def __exit__(
            self, kind: object, error: BaseException | None = None, _: object = None
        ) -> bool | None: ...

    else:
        __enter__ = guarded(_enter, _recipes.Held._abandon)
        __exit__ = guarded(_exit, _recipes.Held._abandon)


class Ownership(Held, _recipes.Ownership):
    """The hold that the work of ``Partitioner.run`` receives."""

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until the work must stop, or for ``timeout`` seconds. Returns whether it must."""
        # A slow callback must not delay this notice, so we wait in the native module.
        if seconds(timeout) != 0:
            with suppress(Error):
                op = Op.recipe("election_wait_lost", self._recipe)
                self._client._dispatcher.call_without_polling(op, timeout)
        return self._was_cut_short


class Scope(_recipes.Scope, Generic[_T]):
    """A context manager that acquires a resource on entry and releases it on exit.

    Entering it again before its block has ended raises ``RuntimeError``.
    """

    def __enter__(self) -> _T:
        startup = self._prepare()
        try:
            self._begin(startup)
            self._held = startup.run()
            return self._held.__enter__()  # type: ignore[no-any-return]
        except BaseException:
            self._fail(startup)
            raise

    def _exit(self, kind: object, error: object, trace: object) -> None:
        self._held.__exit__(kind, error, trace)
        self._end()

    if TYPE_CHECKING:

        def __exit__(self, kind: object, error: object, trace: object) -> None: ...

    else:
        __exit__ = guarded(_exit, _recipes.Scope._abandon)


def run_election(
    election: _recipes.LeaderElection, work: Callable[[Any], _T], data: bytes, stop_on_signals: bool
) -> _T | None:
    """Implements ``LeaderElection.run``."""
    with (
        election._stoppable(work, stop_on_signals) as candidate,
        closing(terms(candidate, data, None)) as won,
    ):
        for term in won:
            if candidate.is_stopped or not term.held:
                continue
            with candidate.working(term):
                value = work(term)
                if inspect.iscoroutine(value):
                    value.close()
                    raise TypeError(cannot_await(work))
                if candidate.is_stopped or not term._was_cut_short:
                    return value
    return None


def terms(candidate: Candidate, data: bytes, timeout: float | None) -> Generator[Any, None, None]:
    """Yields each term of ``candidate``, and leaves the election at the end."""
    candidate.begin(data)
    try:
        while not candidate.is_stopped and (term := candidate.next_term(timeout)):
            candidate.term = term
            yield term
    except Error:
        if candidate._client._native.is_open():
            raise
    finally:
        try:
            with suppress(Error):
                candidate.end()
        except BaseException:
            candidate.abandon()
            raise


class Events(Stream[_T], _recipes.Followed):
    """An iterator over a recipe's events, whose block stops the recipe on exit."""

    def __init__(self, client: Client, recipe: int) -> None:
        super().__init__(client._dispatcher.take)
        self._client, self._recipe = client, recipe

    def __enter__(self: _Self) -> _Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._exit_block()


class TreeCache(Events[RecipeEvent], _recipes.TreeCache):
    """An iterator over a cache's changes."""

    def next(self, timeout: float | None = None) -> RecipeEvent | None:
        """Returns the next change, or ``None`` at the end or after ``timeout`` seconds."""
        if self._listener is not None:
            return super().next(timeout)
        self._client._guard()
        change, is_new = None, False
        with suppress(*STOPPED):
            while change is None and not is_new:
                with self._waiting(timeout) as (call, is_new):
                    wait_in_slices(call.wait, None)
                with suppress(CancelledError):
                    change = self._change(call.answer())
        return change

    def _submit_request(self, op: Op) -> tuple[int, Any]:
        ticket = self._client._native.reserve()
        return ticket, self._client._dispatcher.begin(ticket, op)


class StateWatch(_recipes.StateWatch):
    """A state watch that can be waited for, and whose block closes it on exit."""

    def close(self, timeout: float | None = None) -> None:
        """Stops the watch, unless it has ended. A running callback is not waited for."""
        with suppress(*STOPPED):
            self._close_recipe(timeout)

    def wait(self, timeout: float | None = None) -> bool:
        """Waits until the watch ends, and raises the error if it has failed.

        Returns ``False`` if the watch is still running after ``timeout`` seconds.
        """
        self._over.next(timeout)
        return bool(self._over.has_ended)

    def __enter__(self: _Self) -> _Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._exit_block()


class _Background(_recipes.Recipe):
    """A master or a worker, which its block starts on entry and stops on exit."""

    def _prepare(self) -> None:
        self._over: Stream[None] = self._client._new_stream()
        self._reason = ""

    def wait(self, timeout: float | None = None) -> bool:
        """Waits until the master or worker has ended, for at most ``timeout`` seconds.

        Returns whether it has ended. Raises :class:`ClosedError` if an error has ended it.
        """
        self._client._dispatcher.guard()
        self._over.next(0 if self._over.has_ended else timeout)
        ended = self._over.has_ended
        if ended and self._reason:
            raise ended_error(self._reason)
        return ended

    def _ended(self, reason: str) -> None:
        self._reason = reason
        self._over.end()

    def __enter__(self: _Running) -> _Running:
        return self if self._started and not self._over.has_ended else self.start()

    def __exit__(self, *_: object) -> None:
        # The recipe may already have ended.
        with suppress(InvalidHandleError, ClosedError):
            self._leave()


class Master(_Background, _recipes.Master):
    """A master that calls a custom strategy on the thread of the client's callbacks."""

    def run(self) -> None:
        """Starts the master if necessary, and runs it until SIGTERM or SIGINT arrives.

        See :meth:`Worker.run`.
        """
        run_blocking(self, None)

    def _wanted(self, strategy: Strategy, task: WaitingTask, workers: list[FreeWorker]) -> None:
        chosen = None
        try:
            chosen = one_of(workers, CoroutineRunner().resolve(strategy(task, workers)))
        except BaseException as error:
            # This includes SystemExit, which must not end the callback thread.
            self._failed(task, error)
        # The master may have stopped while the strategy ran.
        with suppress(InvalidHandleError, ClosedError):
            self.assign(task.task, chosen)


class Worker(_Background, _recipes.Worker):
    """A worker that calls each handler on its own thread."""

    def run(self, grace: float = SHUTDOWN_GRACE_SECONDS) -> None:
        """Starts the worker if necessary, and runs it until SIGTERM or SIGINT arrives.

        After the signal, the running handlers get ``grace`` seconds to finish, as with
        :meth:`stop`. A second signal, at least 500 ms later, ends the grace period. The previous
        signal handlers are restored before this method returns. Signals are only handled on the
        main thread.

        Also returns if the worker is stopped in another way. Raises :class:`ClosedError` if an
        error ends the worker.
        """
        run_blocking(self, grace)

    def _assigned(self, assignment: Assignment) -> None:
        # Each handler has a daemon thread, so one that hangs blocks neither the next job nor the
        # exit of the program.
        name = f"pinfold-{self.id}-{assignment.task}"
        work = (self._work, assignment)
        thread = threading.Thread(target=copy_context().run, args=work, name=name, daemon=True)
        try:
            thread.start()
        except RuntimeError as error:
            # The system cannot start another thread.
            self._report(assignment, assignment._failure(error))

    def _work(self, assignment: Assignment) -> None:
        try:
            op = assignment._completion(assignment._runner.resolve(self._call(assignment)))
        except BaseException as error:
            # This includes SystemExit, which would otherwise end the thread silently.
            op = assignment._failure(error)
        self._report(assignment, op)

    def _report(self, assignment: Assignment, op: Op) -> None:
        try:
            self._client._submit(op)
        except Error as error:
            self._log_unreported(assignment, error)
        finally:
            self._done(assignment)
