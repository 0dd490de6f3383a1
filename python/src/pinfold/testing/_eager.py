"""Runs each job inside the call that submits it."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any

from .._app import attempt
from .._app.app import App
from .._app.attempt import RunningTask
from .._app.connection import Call
from .._app.event_loop import (
    LoopThread,
    RunCoroutine,
    captured,
    run_in_other_thread,
    run_in_this_thread,
)
from .._app.hooks import using_variables
from .._app.json_form.unset import dump_marked
from .._app.task import AsyncTask, DefinedTask
from .._dispatcher import logger
from .._recipes.tasks.failure import Forward, ending_of, log_failure
from ._job import StoredJob, now_ms
from ._queue import RecordingQueue

_DEFAULT_ATTEMPTS = 3
_MAX_ATTEMPTS = 100
"""The attempt after which a job stays waiting, so that endless retries cannot hang a test."""


class EagerQueue(RecordingQueue):
    """Runs the jobs of an application as they are submitted."""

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

    async def _process(self, call: Call, job: StoredJob) -> None:
        if (task := self.app._tasks.get(job.name)) is None:
            job.waits_for = f"the application has no task named {job.name}"
            return
        may_suspend = call != self.app._connection.call_blocking
        options = job.options
        payload = dump_marked(job.fill_in()) if job.inputs else job.payload
        limit = options.get("max_attempts", _DEFAULT_ATTEMPTS)
        details = dict(options.get("metadata", {})), limit, job.submitted_ms
        while job.state == "waiting" and job.attempt <= _MAX_ATTEMPTS:
            running = RunningTask(job.id, job.name, job.attempt, job.attempt, job.report, *details)
            job.state, job.running, job.waits_for = "assigned", running, "it is still running"
            job.started_ms = now_ms()
            try:
                with using_variables(self._variables):
                    job.result = await self._attempt(task, running, payload, may_suspend)
            except (Exception, SystemExit, asyncio.CancelledError) as error:
                if running._is_cancelled:
                    return
                # This cancellation is meant for the caller.
                if may_suspend and isinstance(error, asyncio.CancelledError):
                    raise
                if isinstance(error, Forward):
                    _forward(job, self._jobs.get(error.task), error.task)
                    return
                if not _prepare_retry(job, running, error):
                    return
            else:
                job.state = "dead" if running._is_cancelled else "done"
        job.waits_for = f"eager mode makes at most {_MAX_ATTEMPTS} attempts"

    async def _attempt(
        self, task: DefinedTask[..., Any], running: RunningTask, payload: bytes, may_suspend: bool
    ) -> bytes:
        loop = self._lifespan_loop
        if may_suspend and loop in (None, asyncio._get_running_loop()):
            return await attempt.run_async(task, running, payload)
        if may_suspend and loop is not None and isinstance(task, AsyncTask):
            coroutine = captured(attempt.run_async(task, running, payload))
            return (await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, loop)))()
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
                yield partial(run_in_this_thread, self._idle_loop)
            finally:
                self._borrowing.release()
        else:
            with LoopThread(None) as loop:
                yield partial(run_in_other_thread, loop)


def _forward(job: StoredJob, target: StoredJob | None, id: str) -> None:
    """Makes a job wait for the job whose output its handler has returned."""
    unfinished, todo = set(), [target] if target else []
    while todo:
        if (each := todo.pop()) not in unfinished and each.state != "done":
            unfinished.add(each)
            todo += each.awaited
    if target and job not in unfinished:
        job.state, job.forward = "waiting", target
        target.dependents.append(job)
        return
    job.state, job.cause = "dead", "failed"
    job.reason = f"input {id} does not exist or has expired"
    if target:
        job.reason = f"the returned output of {id} would close a cycle"


def _prepare_retry(job: StoredJob, running: RunningTask, error: BaseException) -> bool:
    """Records a failed attempt, and returns whether another one follows."""
    log_failure(logger, error, running.attempt, job.id, "in eager mode")
    ending = ending_of(error)
    if ending["type"] != "failed":
        job.state, job.waits_for = "waiting", "its handler gave it back"
        return False
    job.cause, job.error = "failed", error
    job.reason, job.trace = str(ending["reason"]), str(ending["trace"])
    if running.is_last_attempt or not ending["retryable"]:
        job.state = "dead"
        return False
    job.state, job.attempt = "waiting", job.attempt + 1
    return True


def _changes(before: Context, after: Context) -> dict[ContextVar[Any], Any]:
    return {it: value for it, value in after.items() if it not in before or before[it] is not value}
