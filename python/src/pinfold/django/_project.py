"""Prepares Django in a worker process, and manages database connections around each job."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Coroutine, Iterator
from functools import partial
from typing import Any

import django
from asgiref.sync import ThreadSensitiveContext, async_to_sync, sync_to_async
from django.apps import apps
from django.db import connections, reset_queries
from django.utils.module_loading import autodiscover_modules

from .._app.app import App
from .._app.attempt import RunningTask
from ._outbox import add_outboxes


def setup(app: App) -> None:
    """Integrates ``app`` with the Django project that ``DJANGO_SETTINGS_MODULE`` names.

    Sets Django up if necessary, so the calling module can import models afterwards. A worker then
    imports the ``tasks`` module of each installed application, and replaces broken and expired
    database connections before each job. If ``pinfold.django`` is installed, it also relays the
    rows of the outbox.
    """
    ensure_django()
    app._loaders.append(partial(autodiscover_modules, "tasks"))
    manage_connections(app)
    add_outboxes(app)


def ensure_django() -> None:
    """Sets Django up, unless that is done or is the reason why the caller is being imported."""
    if not apps.loading:
        django.setup()


def manage_connections(app: App) -> None:
    """Treats each job of ``app`` as Django treats a request.

    The application's middleware can query too, so it runs inside ours. In eager mode, a job uses
    its caller's connections, which are left alone.
    """

    def cover_coroutines() -> None:
        # Asynchronous middleware slows down every job, so it is added only where it is needed.
        if app._needs_event_loop:
            app._hooks.add_middleware(partial(_connections_of_coroutine, app), is_outermost=True)

    def close_kept_connections() -> Iterator[None]:
        yield
        while kept:
            kept.pop().close()

    kept: set[Any] = set()
    app._hooks.add_lifespan(close_kept_connections)
    app._hooks.add_middleware(partial(_connections_of_thread, app, kept), is_outermost=True)
    app._loaders.append(cover_coroutines)
    app._run_eagerly = _run_with_callers_connections


def _run_with_callers_connections(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs a coroutine whose queries use the calling thread, and thus its transaction."""

    async def run() -> Any:
        return await coroutine

    return async_to_sync(run)()


def _connections_of_thread(app: App, kept: set[Any], _task: RunningTask) -> Iterator[None]:
    """Manages the connections of a ``def`` handler, and adds those that outlive it to ``kept``."""
    if app._test_queue is not None or _is_on_event_loop():
        yield
        return
    reset_queries()
    _close_stale_connections(check=True)
    try:
        yield
    finally:
        if threading.current_thread() is threading.main_thread():
            _close_stale_connections(check=False)
            kept.update(connections.all(initialized_only=True))
        else:
            # In `app.worker()`, the thread ends with its job.
            connections.close_all()


async def _connections_of_coroutine(app: App, _task: RunningTask) -> AsyncIterator[None]:
    if app._test_queue is not None:
        yield
        return
    # As under ASGI, the job's queries get a thread of their own, and thus their own connections.
    async with ThreadSensitiveContext():
        try:
            yield
        finally:
            await sync_to_async(connections.close_all)()


def _close_stale_connections(*, check: bool) -> None:
    """Closes the connections of this thread that have failed or exceeded ``CONN_MAX_AGE``.

    If ``check`` is true, also tests those that are kept, so that a restart of the database while
    the thread was idle costs the next job no attempt.
    """
    for connection in connections.all(initialized_only=True):
        connection.close_if_unusable_or_obsolete()
        if check and connection.connection is not None and not connection.is_usable():
            connection.close()


def _is_on_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
