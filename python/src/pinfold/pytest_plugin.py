"""Fixtures for pytest, which loads them automatically when the package is installed."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from . import testing
from ._app.app import App
from ._app.local_worker import LocalWorker
from ._client.environment import redirected
from .client import Client
from .server import Server

_MODES = "_pinfold_modes"
"""The attribute of a test that lists its eager modes."""


@pytest.fixture
def pinfold_server() -> Iterator[Server]:
    """Starts an embedded server for a single test. Connect clients to its ``address``.

    During the test, :meth:`Client.from_env` and every :class:`App` without its own ``hosts``
    connect to this server, and use no credentials, TLS or default ACL.
    """
    with Server() as server, redirected(server.address):
        yield server


@pytest.fixture
def pinfold_client(pinfold_server: Server) -> Iterator[Client]:
    """Provides a client that is connected to ``pinfold_server`` and is closed after the test."""
    with Client(pinfold_server.address) as client:
        yield client


@pytest.fixture
def pinfold_worker(pinfold_server: Server) -> Iterator[Callable[[App], LocalWorker]]:
    """Provides a function that runs an application's tasks in this process during the test.

    After ``pinfold_worker(app)``, the application uses ``pinfold_server`` instead of its own hosts
    and credentials. The function returns the worker.
    """

    def redirect(app: App, hosts: str | None) -> None:
        app.close()
        app._connection.test_hosts = hosts

    def start(app: App) -> LocalWorker:
        if app._connection.test_hosts != pinfold_server.address:
            cleanup.callback(redirect, app, app._connection.test_hosts)
            redirect(app, pinfold_server.address)
        worker = app.worker().start()
        cleanup.callback(worker.stop, 0)
        return worker

    with ExitStack() as cleanup:
        yield start


@pytest.fixture
def pinfold_eager(
    request: pytest.FixtureRequest,
) -> Iterator[Callable[..., list[testing.SubmittedJob]]]:
    """Provides a function that applies :func:`pinfold.testing.eager` until the test ends.

    After ``pinfold_eager(app, strict=True)``, the test fails if one of its jobs has failed.
    """

    def start(app: App, *, strict: bool = False) -> list[testing.SubmittedJob]:
        mode = testing.eager(app, strict=strict)
        jobs = mode.__enter__()
        cleanup.callback(mode._stack.close)
        vars(request.node).setdefault(_MODES, []).append(mode)
        return jobs

    with ExitStack() as cleanup:
        yield start


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Checks the jobs of a test that has passed. In a fixture, a failure would be an error."""
    for mode in vars(item).pop(_MODES, ()):
        mode._check()


@pytest.fixture
def pinfold_recording() -> Iterator[Callable[[App], list[testing.SubmittedJob]]]:
    """Provides a function that applies :func:`pinfold.testing.recording` until the test ends."""
    with ExitStack() as cleanup:
        yield lambda app: cleanup.enter_context(testing.recording(app))
