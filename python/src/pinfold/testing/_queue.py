"""A queue in memory, which replaces the servers of an application during a test."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

from .._app.app import App
from .._app.connection import Call
from .._app.job import Job
from .._app.json_form.signature import Signature
from .._app.task import RemoteTask
from .._native import check_metadata
from .._vocabulary import NoNodeError
from ._job import JobState, MemoryJob


@dataclass(frozen=True, kw_only=True)
class SubmittedJob:
    """One job that the application has submitted during a test."""

    id: str
    """The ID of the job, which :meth:`App.job` accepts during the test."""
    name: str
    """The name of the task."""
    args: tuple[Any, ...]
    """The positional arguments, as the handler would receive them."""
    kwargs: Mapping[str, Any]
    """The keyword arguments, as the handler would receive them."""
    metadata: Mapping[str, str]
    """The metadata, including what the ``on_submit`` hooks have added."""
    options: Mapping[str, Any]
    """The options of the task's definition and of ``task.options``, such as ``delay``."""


class RecordingQueue:
    """Keeps the jobs of an application, and runs none of them."""

    def __init__(self, app: App) -> None:
        self.submitted: list[SubmittedJob] = []
        self._app = app
        self._lock = threading.Lock()
        self._jobs: dict[str, JobState] = {}
        self._by_key: dict[str, str] = {}

    @contextmanager
    def installed(self, callers_loop: asyncio.AbstractEventLoop | None) -> Iterator[None]:
        """Receives the application's jobs for the duration of the block."""
        previous, self._app._test_queue = self._app._test_queue, self
        try:
            yield
        finally:
            self._app._test_queue = previous

    async def submit(
        self, call: Call, task: RemoteTask[..., Any], payload: bytes, options: Mapping[str, Any]
    ) -> Job[Any]:
        """Stores a job unless its key is in use."""
        metadata = options.get("metadata", {})
        check_metadata(metadata)
        args, kwargs = task._signature.decode_call(payload)
        with self._lock:
            id = f"t-{len(self._jobs):010}"
            if (key := options.get("key")) and self._by_key.setdefault(key, id) != id:
                return self.job(self._by_key[key], task._signature)
            job = self._jobs[id] = JobState(id, task.name, "recording mode runs no jobs")
            self.submitted.append(
                SubmittedJob(
                    id=id,
                    name=task.name,
                    args=tuple(args),
                    kwargs=dict(kwargs),
                    metadata=dict(metadata),
                    options=dict(task._options),
                )
            )
        await self._process(call, job, payload, options)
        return self.job(id, task._signature)

    async def _process(
        self, call: Call, job: JobState, payload: bytes, options: Mapping[str, Any]
    ) -> None:
        """Does whatever the mode does with a new job."""

    def job(self, id: str, signature: Signature, names: Sequence[str] = ()) -> Job[Any]:
        """Returns a job of this test, which must have one of ``names`` if there are any."""
        if id not in self._jobs:
            raise NoNodeError(f"job {id} does not exist: it was not submitted during this test")
        if names and self._jobs[id].name not in names:
            raise NoNodeError(f"job {id} is not a job of task {names[0]}")
        return MemoryJob(self._app.root, self._jobs[id], signature)


class Mode:
    """A context manager for ``with`` or ``async with``, whose value lists the submitted jobs."""

    def __init__(self, app: App, kind: type[RecordingQueue]) -> None:
        if not isinstance(app, App):
            raise TypeError(f"app must be a pinfold.App, not {type(app).__name__}")
        self._app, self._kind, self._stack = app, kind, ExitStack()

    def _enter(self, callers_loop: asyncio.AbstractEventLoop | None) -> list[SubmittedJob]:
        queue = self._kind(self._app)
        self._stack.enter_context(queue.installed(callers_loop))
        return queue.submitted

    def __enter__(self) -> list[SubmittedJob]:
        return self._enter(None)

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    async def __aenter__(self) -> list[SubmittedJob]:
        return await asyncio.to_thread(self._enter, asyncio.get_running_loop())

    async def __aexit__(self, *_: object) -> None:
        await asyncio.to_thread(self._stack.close)
