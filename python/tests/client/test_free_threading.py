"""Uses one client from many threads. On a free-threaded interpreter, they run in parallel."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

import pytest

import pinfold

T = TypeVar("T")

THREADS = 8
ROUNDS = 25
PATIENCE = 60.0
"""The longest wait for an event in seconds. Only a failing test waits that long."""


def in_threads(work: Callable[[int], T]) -> list[T]:
    """Calls ``work`` with each thread's number, all at the same moment, and returns the results."""
    barrier = threading.Barrier(THREADS)

    def run(number: int) -> T:
        barrier.wait(PATIENCE)
        return work(number)

    with ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(run, range(THREADS)))


def test_import_leaves_the_gil_as_the_interpreter_was_built() -> None:
    script = "import sys, pinfold; print(getattr(sys, '_is_gil_enabled', lambda: True)())"
    # The variable would override the module's declaration.
    variables = {name: value for name, value in os.environ.items() if name != "PYTHON_GIL"}
    output = subprocess.check_output([sys.executable, "-c", script], env=variables, text=True)
    is_free_threaded = sysconfig.get_config_var("Py_GIL_DISABLED")
    assert output.strip() == ("False" if is_free_threaded else "True")


def test_each_thread_gets_its_own_results_errors_and_events(hosts: str) -> None:
    def work(number: int) -> None:
        path = client.create(f"/thread-{number}").path
        with client.add_watch(path) as watch:
            for version in range(1, ROUNDS + 1):
                data = f"{number} {version}".encode()
                with client.pipeline() as pipeline:
                    written, read = pipeline.set(path, data), pipeline.get(path)
                assert (written.result().version, read.result().data) == (version, data)
                with pytest.raises(pinfold.NoNodeError) as missing:
                    client.get(f"{path}/missing")
                assert missing.value.path == f"{path}/missing"
                event = watch.next(PATIENCE)
                assert event is not None
                assert event.path == path

    with pinfold.Client(hosts) as client:
        in_threads(work)


def test_lock_excludes_the_other_threads(hosts: str) -> None:
    def increment(_: int) -> None:
        for _round in range(ROUNDS // 5):
            with lock.hold(timeout=PATIENCE):
                client.set("/count", b"%d" % (int(client.get("/count").data) + 1))

    with pinfold.Client(hosts) as client:
        client.create("/count", b"0")
        lock = pinfold.Lock(client, "/lock")
        in_threads(increment)
        assert int(client.get("/count").data) == THREADS * (ROUNDS // 5)


def test_close_ends_the_calls_and_watches_of_all_threads(hosts: str) -> None:
    watching = threading.Barrier(THREADS)

    def work(number: int) -> list[pinfold.WatchEvent]:
        watch = client.add_watch("/unchanged")
        watching.wait(PATIENCE)
        if number % 4 == 0:
            client.close()
        with pytest.raises((pinfold.ClosedError, pinfold.ClosingError)):
            add_and_remove_watches()
        return list(watch)

    def add_and_remove_watches() -> None:
        while True:
            client.add_watch("/other").remove()

    with pinfold.Client(hosts) as client:
        assert in_threads(work) == [[]] * THREADS


def test_threads_share_the_replacement_of_an_applications_client(hosts: str) -> None:
    app = pinfold.App("/app", hosts)
    try:
        for _ in range(ROUNDS):
            (client,) = set(in_threads(lambda _: app._connection.client()))
            assert client.exists("/") is not None
            client.close()
    finally:
        app.close()
