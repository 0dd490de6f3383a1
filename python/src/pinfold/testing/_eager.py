"""Runs each job inside the call that submits it."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any

from .._app import attempt
from .._app.app import App
from .._app.attempt import RunningTask
from .._app.event_loop import (
    LoopThread,
    RunCoroutine,
    captured,
    run_in_other_thread,
    run_in_this_thread,
)
from .._app.hooks import using_variables
from .._app.task import AsyncTask, DefinedTask
from .._client.waiting import waking_loop
from .._dispatcher import logger
from .._native import MemoryQueue, Op
from .._recipes.tasks.failure import Forward, Stopped, ending_of
from ._queue import RecordingQueue, now_ms


class EagerQueue(RecordingQueue):
    """Runs the jobs of an application as they are submitted."""

    _is_eager = True

    def __init__(self, app: App) -> None:
        super().__init__(app)
        # The loop of the `async def` lifespans. Their connections work on no other.
        self._lifespan_loop: asyncio.AbstractEventLoop | None = None
        # The loop that a blocking caller runs, and the lock that such a caller holds meanwhile.
        self._idle_loop, self._borrowing = asyncio.new_event_loop(), threading.Lock()
        self._variables: dict[ContextVar[Any], Any] = {}

    @contextmanager
    def installed(self, callers_loop: asyncio.AbstractEventLoop | None) -> Iterator[None]:
        with ExitStack() as stack:
            stack.callback(self._close_idle_loop)
            stack.enter_context(super().installed(callers_loop))
            run: RunCoroutine = asyncio.run
            if any(hook.is_async for hook in self.app._hooks.lifespans):
                self._lifespan_loop = callers_loop or stack.enter_context(LoopThread(None))
                run = partial(run_in_other_thread, self._lifespan_loop)
            context, lifespans = copy_context(), ExitStack()
            context.run(lifespans.enter_context, self.app._hooks.during_lifespans(run))
            stack.callback(context.run, lifespans.close)
            self._variables = _changes(copy_context(), context)
            yield

    def _close_idle_loop(self) -> None:
        for task in asyncio.all_tasks(self._idle_loop):
            task.cancel()
        if asyncio._get_running_loop() is None:
            run_in_this_thread(self._idle_loop, self._idle_loop.shutdown_asyncgens())
        self._idle_loop.close()

    async def _run(self, caller: MemoryQueue, id: str, name: str, may_suspend: bool) -> None:
        if (task := self.app._tasks.get(name)) is None:
            caller.skip(id, f"the application has no task named {name}")
            return
        if (started := caller.start(now_ms(), id)) is None:
            return
        start, payload = json.loads(started[0]), started[1]
        token = start["token"]

        def report(verb: str, *arguments: object) -> None:
            caller.call(now_ms(), Op.recipe(verb, 0, id, *arguments))

        running = self._running[id] = RunningTask(
            start, lambda data: report("worker_progress", data, token)
        )
        try:
            with using_variables(self._variables):
                result = await self._attempt(task, running, payload, may_suspend)
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            if running._is_cancelled:
                # The core may have to cancel an output that the handler has returned.
                if isinstance(error, (Forward, Stopped)):
                    report("worker_settle", token, json.dumps(ending_of(error)))
                return
            # This cancellation is meant for the caller.
            if may_suspend and isinstance(error, asyncio.CancelledError):
                raise
            ending = attempt.end(running, error, logger, "in eager mode")
            if ending["type"] == "failed":
                self.errors[id] = error
            verb, arguments = "worker_settle", [token, json.dumps(ending)]
        else:
            verb, arguments = "worker_complete", [result, token]
        if self._running.get(id) is running:
            del self._running[id]
        report(verb, *arguments)

    async def _attempt(
        self, task: DefinedTask[..., Any], running: RunningTask, payload: bytes, may_suspend: bool
    ) -> bytes:
        loop = self._lifespan_loop
        if may_suspend and loop in (None, asyncio._get_running_loop()):
            return await attempt.run_async(task, running, payload)
        if may_suspend and loop is not None and isinstance(task, AsyncTask):
            coroutine = captured(attempt.run_async(task, running, payload))
            with waking_loop():
                future = asyncio.run_coroutine_threadsafe(coroutine, loop)
                return (await asyncio.wrap_future(future))()
        has_loop = loop is not None or asyncio._get_running_loop() is not None
        if isinstance(task, AsyncTask) and not has_loop and (own := self.app._run_eagerly):
            outcome: Callable[[], bytes] = own(captured(attempt.run_async(task, running, payload)))
            return outcome()
        with self._blocking_runner() as run:
            if not isinstance(task, AsyncTask):
                return attempt.run(task, running, payload, run)
            result: bytes = run(attempt.run_async(task, running, payload))
            return result

    @contextmanager
    def _blocking_runner(self) -> Iterator[RunCoroutine]:
        """Chooses the event loop for the coroutines of an attempt that blocks its caller."""
        current = asyncio._get_running_loop()
        if self._lifespan_loop not in (None, current):
            assert self._lifespan_loop is not None
            yield partial(run_in_other_thread, self._lifespan_loop)
        elif current is None and self._borrowing.acquire(blocking=False):
            try:
                yield partial(_run_interruptibly, self._idle_loop)
            finally:
                self._borrowing.release()
        else:
            with LoopThread(None) as loop:
                yield partial(run_in_other_thread, loop)


def _run_interruptibly(loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs an idle event loop until ``coroutine`` returns, or until Ctrl-C cancels it."""

    async def run() -> Callable[[], Any]:
        with waking_loop():
            return await captured(coroutine)

    def finish() -> None:
        while not task.done():
            # A task that the handler has created can stop the loop with sys.exit().
            with suppress(SystemExit, asyncio.CancelledError):
                loop.run_until_complete(task)

    task = loop.create_task(run())
    try:
        finish()
    except KeyboardInterrupt:
        # The handler cleans up first, unless it is interrupted again.
        task.cancel()
        finish()
        raise
    return task.result()()


def _changes(before: Context, after: Context) -> dict[ContextVar[Any], Any]:
    return {it: value for it, value in after.items() if it not in before or before[it] is not value}
