"""The hooks of an application: lifespans, middleware and functions that see each submission.

A lifespan or a middleware is a generator that yields once, as for ``contextlib.contextmanager``.
Both kinds of generator work around both kinds of handler.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator, Iterator, Mapping
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    contextmanager,
)
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any

from .._dispatcher import logger
from .attempt import RunningTask, cancellable
from .event_loop import RunCoroutine, captured

_ENDED = object()


class Hooks:
    """The hooks of one application, each kind in the order of registration."""

    def __init__(self) -> None:
        self.lifespans: list[_Hook] = []
        self.middleware: list[_Hook] = []
        self.on_submit: list[Callable[[str, dict[str, str], ExitStack], object]] = []
        """Each function also receives a stack that unwinds when the job is stored or refused."""

    def add_lifespan(self, function: Callable[[], object]) -> None:
        self.lifespans.append(_Hook("lifespan", function))

    def add_middleware(
        self, function: Callable[[RunningTask], object], *, is_outermost: bool = False
    ) -> None:
        hook = _Hook("middleware", function)
        if not _is(inspect.isgeneratorfunction, function) and not hook.is_async_generator:
            raise TypeError(f"{hook} has no yield, so it would never run the handler")
        self.middleware.insert(0 if is_outermost else len(self.middleware), hook)

    def add_on_submit(self, function: Callable[[str, dict[str, str]], object]) -> None:
        hook = _Hook("on_submit hook", function)
        if hook.is_async or _is(inspect.isgeneratorfunction, function):
            raise TypeError(f"{hook} must be a plain def function, without async or yield")
        self.on_submit.append(lambda task, metadata, _: function(task, metadata))

    @property
    def need_event_loop(self) -> bool:
        """Whether any lifespan or middleware is defined with ``async def``."""
        return any(hook.is_async for hook in (*self.lifespans, *self.middleware))

    def metadata_of(
        self, task: str, given: Mapping[str, str] | None, submission: ExitStack
    ) -> dict[str, str]:
        """Returns the metadata of a new job, as the ``on_submit`` hooks have changed it."""
        metadata = dict(given or {})
        for hook in self.on_submit:
            hook(task, metadata, submission)
        # A hook may copy an optional value, such as the ID of the current request.
        return {name: value for name, value in metadata.items() if value is not None}

    @contextmanager
    def during_lifespans(self, run: RunCoroutine) -> Iterator[None]:
        """Enters the lifespans, and cleans up in reverse order however the block ends.

        The context variables that a lifespan sets are set in the caller's context.
        """
        with ExitStack() as stack:
            for hook in self.lifespans:
                manager = hook.blocking(run)
                manager.__enter__()
                stack.callback(_clean_up, hook, manager)
            yield

    @contextmanager
    def around(self, task: RunningTask, run: RunCoroutine) -> Iterator[None]:
        """Runs the block inside the middleware. The block's exception is never suppressed."""
        with ExitStack() as stack:
            for hook in self.middleware:
                stack.enter_context(hook.blocking(run, task))
            yield

    @asynccontextmanager
    async def around_async(self, task: RunningTask) -> AsyncIterator[None]:
        """Runs the block inside the middleware, in the current asyncio task. See :meth:`around`."""
        async with AsyncExitStack() as stack:
            for hook in self.middleware:
                if hook.is_async:
                    await stack.enter_async_context(hook.drive_async(task))
                else:
                    stack.enter_context(hook.drive(task))
            yield


def _clean_up(hook: _Hook, manager: AbstractContextManager[None]) -> None:
    try:
        manager.__exit__(None, None, None)
    except (Exception, SystemExit, asyncio.CancelledError):
        logger.exception("the clean-up of %s failed", hook)


def _is(predicate: Callable[[object], bool], function: Callable[..., object]) -> bool:
    """Tests a function, the function that it decorates, and the method of a callable object."""
    while isinstance(function, partial):
        function = function.func
    return any(map(predicate, (function, inspect.unwrap(function), type(function).__call__)))


class _Hook:
    """A function of the application that runs before and after a block."""

    def __init__(self, kind: str, function: Callable[..., Any]) -> None:
        if not callable(function):
            raise TypeError(f"a {kind} must be a function, not {type(function).__name__}")
        self._kind, self._function = kind, function
        self.is_async_generator = _is(inspect.isasyncgenfunction, function)
        self.is_async = self.is_async_generator or _is(inspect.iscoroutinefunction, function)

    def __str__(self) -> str:
        return f"{self._kind} {getattr(self._function, '__name__', self._function)}"

    def blocking(
        self, run: RunCoroutine, task: RunningTask | None = None
    ) -> AbstractContextManager[None]:
        """Returns a context manager for code that runs outside the event loop."""
        return _held_open(self.drive_async(task), run) if self.is_async else self.drive(task)

    @contextmanager
    def drive(self, task: RunningTask | None) -> Iterator[None]:
        made = self._function() if task is None else self._function(task)
        if _is_asynchronous(made):
            if inspect.iscoroutine(made):
                made.close()
            raise TypeError(
                f"{self} returned an asynchronous object, which would never run; "
                "define the hook with async def"
            )
        generator: Any = made if inspect.isgenerator(made) else _as_generator(made)
        if next(generator, _ENDED) is _ENDED:
            raise self._miscounted("returned without yielding")
        try:
            yield
        except BaseException as error:
            try:
                generator.throw(error)
            except StopIteration:
                pass
            else:
                generator.close()
                raise self._miscounted("yielded twice") from error
            raise
        try:
            generator.send(task.result if task and _accepts_value(generator) else None)
        except StopIteration:
            return
        generator.close()
        raise self._miscounted("yielded twice")

    @asynccontextmanager
    async def drive_async(self, task: RunningTask | None) -> AsyncIterator[None]:
        made = self._function() if task is None else self._function(task)
        generator: Any = made if inspect.isasyncgen(made) else _as_async_generator(made)
        start = partial(anext, generator, _ENDED)
        # A middleware is cancelled while it waits before its `yield`, but not while it cleans up.
        if await (start() if task is None else cancellable(task, start)) is _ENDED:
            raise self._miscounted("returned without yielding")
        try:
            yield
        except BaseException as error:
            try:
                await generator.athrow(error)
            except StopAsyncIteration:
                pass
            else:
                await generator.aclose()
                raise self._miscounted("yielded twice") from error
            raise
        try:
            await generator.asend(task.result if task else None)
        except StopAsyncIteration:
            return
        await generator.aclose()
        raise self._miscounted("yielded twice")

    def _miscounted(self, problem: str) -> RuntimeError:
        return RuntimeError(f"{self} {problem}, but must yield exactly once")


def _accepts_value(iterator: object) -> bool:
    """Returns ``False`` if a generator is inside ``yield from`` of a plain iterator."""
    if (inner := getattr(iterator, "gi_yieldfrom", None)) is not None:
        return _accepts_value(inner)
    return hasattr(iterator, "send")


def _is_asynchronous(made: object) -> bool:
    if isinstance(made, AbstractContextManager):
        return False
    return inspect.iscoroutine(made) or isinstance(
        made, AbstractAsyncContextManager | AsyncGenerator
    )


def _as_generator(made: object) -> Generator[None, object, None]:
    """Adapts the result of a ``@contextmanager`` function, or of a lifespan with no clean-up."""
    with ExitStack() as stack:
        if isinstance(made, AbstractContextManager):
            stack.enter_context(made)
        yield


async def _as_async_generator(made: Any) -> AsyncGenerator[None, object]:
    """Adapts the result of an ``@asynccontextmanager`` function or of a coroutine function."""
    async with AsyncExitStack() as stack:
        if isinstance(made, AbstractAsyncContextManager):
            await stack.enter_async_context(made)
        else:
            await made
        yield


@contextmanager
def _held_open(manager: AbstractAsyncContextManager[None], run: RunCoroutine) -> Iterator[None]:
    """Runs a block that is outside the event loop inside an asynchronous context manager.

    A single asyncio task enters and leaves the manager, as task groups and context variables need.
    """

    holders: list[asyncio.Task[Callable[[], None]]] = []
    # The block's exception. A variable or a future would form a cycle with its traceback.
    failures: list[BaseException] = []

    async def hold(entered: asyncio.Future[Context], ended: asyncio.Future[Any]) -> None:
        async with manager:
            entered.set_result(copy_context())
            await ended
            if failures:
                raise failures.pop()

    async def enter() -> tuple[Context, asyncio.Future[Any], asyncio.Task[Callable[[], None]]]:
        loop = asyncio.get_running_loop()
        entered, ended = loop.create_future(), loop.create_future()
        holders.append(holder := loop.create_task(captured(hold(entered, ended))))
        await asyncio.wait([entered, holder], return_when=asyncio.FIRST_COMPLETED)
        if not entered.done():
            holder.result()()
        return entered.result(), ended, holder

    async def leave() -> None:
        # The future is cancelled if the holder was, for example by a task group in the manager.
        if not ended.done():
            ended.set_result(None)
        (await holder)()

    async def abandon() -> None:
        holders[0].cancel()
        await asyncio.wait(holders)

    try:
        context, ended, holder = run(enter())
    except BaseException:
        # A signal has interrupted this thread, but the manager is still being entered.
        if holders and not holders[0].done():
            run(abandon())
        raise
    try:
        with using_variables(context):
            yield
    except BaseException as error:
        failures.append(error)
        run(leave())
        raise
    run(leave())


@contextmanager
def using_variables(variables: Mapping[ContextVar[Any], Any]) -> Iterator[None]:
    """Sets context variables for the duration of the block."""
    with ExitStack() as stack:
        for variable, value in variables.items():
            stack.callback(variable.reset, variable.set(value))
        yield
