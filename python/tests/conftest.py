"""What all tests share: a server, a root of one's own in it, and both flavours of the client.

A test that takes `flavour` is written once, as a coroutine, and runs with either client: `settle`
gives the value of a call, which one client returns and the other promises.

With PINFOLD_TEST_HOSTS the tests use that server, such as Apache ZooKeeper, for all but what is
about the embedded one.
"""

from __future__ import annotations

import asyncio
import gc
import inspect
import itertools
import os
import re
import socket
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

import pinfold
import pinfold.asyncio
from pinfold._stream import AsyncStream, Stream

# Installed, the package is found by pytest itself.
pytest_plugins = ["pinfold.pytest_plugin", "report_encoding"]

# The leak check counts the entries of /proc, and the tests of output need /dev/full.
collect_ignore = (
    [] if sys.platform == "linux" else ["test_resources.py", "work/test_work_output.py"]
)

_numbers = itertools.count(1)


def pytest_configure() -> None:
    """Removes the variables of a developer's real deployment, so that no test uses them."""
    listing = Path(__file__).parents[2] / "dev/process/production-variables.txt"
    prefixes = tuple(re.findall(r"(?m)^\w+", listing.read_text()))
    for name in [name for name in os.environ if name.startswith(prefixes)]:
        del os.environ[name]


def pytest_itemcollected(item: pytest.Function) -> None:
    """Marks each variant as ``extended`` that the test's ``extended_except`` does not name."""
    marker = item.get_closest_marker("extended_except")
    if marker is not None and item.callspec.id not in marker.args:
        item.add_marker(pytest.mark.extended)


def pytest_collection_finish() -> None:
    """Hides the imported modules and the tests from the garbage collector, which saves its time."""
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Runs coroutine tests on a loop of their own."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    names = pyfuncitem._fixtureinfo.argnames
    asyncio.run(pyfuncitem.obj(**{name: pyfuncitem.funcargs[name] for name in names}))
    return True


@pytest.fixture(scope="session")
def address() -> Iterator[str]:
    """Where a server listens."""
    given = os.environ.get("PINFOLD_TEST_HOSTS")
    if given:
        yield given
        return
    with pinfold.Server() as server:
        yield server.address


@pytest.fixture
def hosts(address: str) -> str:
    """A server, with an empty root of this test's own."""
    root = f"/test-{os.getpid()}-{next(_numbers)}"
    with pinfold.Client(address) as client:
        client.create(root)
    return address + root


@pytest.fixture
def reserve_port() -> Iterator[Callable[[], int]]:
    """Yields a function that returns a port for a server, which no concurrent test can get."""

    def reserve() -> int:
        reservation = reservations.enter_context(socket.socket())
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        port: int = reservation.getsockname()[1]
        # Only Linux lets a server bind a port that is still reserved.
        if sys.platform != "linux":
            reservation.close()
        return port

    with ExitStack() as reservations:
        yield reserve


class Flavour:
    """One of the two clients, and what goes with it."""

    def __init__(self, module: Any, stream: Any) -> None:
        self.module = module
        self.stream = stream

    @asynccontextmanager
    async def open(self, hosts: str, **options: Any) -> AsyncIterator[Any]:
        """A connected client."""
        client = self.module.Client(hosts, **options)
        try:
            await settle(client.connect())
            yield client
        finally:
            await settle(client.close())


@pytest.fixture(params=["sync", "asyncio"])
def flavour(request: pytest.FixtureRequest) -> Flavour:
    """Either client."""
    if request.param == "sync":
        return Flavour(pinfold, Stream)
    return Flavour(pinfold.asyncio, AsyncStream)


async def settle(value: Any) -> Any:
    """The value of a call of either flavour."""
    return await value if inspect.isawaitable(value) else value


async def refused(call: Any, error: type[pinfold.Error]) -> Any:
    """The exception of a call that must fail with it, at once or when awaited."""
    with pytest.raises(error) as raised:
        await settle(call())
    return raised.value
