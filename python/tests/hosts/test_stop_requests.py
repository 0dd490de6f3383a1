"""Tests workers in their own process with repeated signals, and on slow or dead links."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

import pinfold

PROGRAM = """
import asyncio, atexit, concurrent.futures, ctypes, os, signal, sys, threading, time
import pinfold, pinfold.asyncio

kind, hosts, grace = sys.argv[1], sys.argv[2], float(sys.argv[3])
# Signals can continue after the worker has stopped.
signal.signal(signal.SIGINT, signal.SIG_IGN)
exec(sys.argv[5])

def handler(*_):
    print("started", file=sys.stderr)
    exec(sys.argv[4])

async def in_thread(_):
    returned = concurrent.futures.Future()
    threading.Thread(target=lambda: returned.set_result(handler()), daemon=True).start()
    await asyncio.shield(asyncio.wrap_future(returned))

async def main():
    async with pinfold.asyncio.Client(hosts, session_timeout_ms=40_000) as client:
        worker = pinfold.asyncio.Worker(client, "/app")
        worker.task(name="job")(in_thread)
        await worker.run(grace)

if kind == "app":
    app = pinfold.App("/app", hosts)
    app.task(name="job")(handler)
    app.work(grace=grace)
elif kind == "sync":
    with pinfold.Client(hosts, session_timeout_ms=40_000) as client:
        worker = pinfold.Worker(client, "/app")
        worker.task(name="job")(handler)
        worker.run(grace)
else:
    asyncio.run(main())
"""
KINDS = ["app", "sync", "asyncio"]


@pytest.fixture
def server() -> Iterator[pinfold.Server]:
    with pinfold.Server() as server:
        yield server


@contextmanager
def busy_worker(
    server: pinfold.Server,
    kind: str,
    grace: float,
    work: str = "time.sleep(1000)",
    preparation: str = "",
) -> Iterator[subprocess.Popen[str]]:
    """Yields a worker whose handler runs the code `work`, in a program that runs `preparation`."""
    command = [sys.executable, "-c", PROGRAM, kind, server.address, str(grace), work, preparation]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as worker:
        try:
            with pinfold.Client(server.address) as client, pinfold.Master(client, "/app"):
                pinfold.TaskQueue(client, "/app").submit(b"{}", name="job")
                assert "started\n" in worker.stderr
            yield worker
        finally:
            worker.kill()


def interrupt_until_exit(worker: subprocess.Popen[str]) -> None:
    while worker.poll() is None:
        worker.send_signal(signal.SIGINT)
        time.sleep(0.05)


def place_after_exit(server: pinfold.Server, worker: subprocess.Popen[str]) -> str:
    log = worker.communicate(timeout=60)[1]
    assert worker.returncode == 0, log
    assert "unconfirmed" not in log
    server.restore_link()
    with pinfold.Client(server.address) as client:
        status = pinfold.TaskQueue(client, "/app").status("t-0000000000")
    assert status.attempt == 1
    return status.state


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.extended_except("app")
def test_copy_of_a_signal_is_ignored_even_if_python_sees_it_late(
    server: pinfold.Server, kind: str
) -> None:
    work = """
os.kill(os.getpid(), signal.SIGTERM)
time.sleep(0.05)
libc = ctypes.PyDLL(None)  # keeps the interpreter lock
libc.kill(os.getpid(), signal.SIGTERM)
libc.sleep(1)
time.sleep(0.5)
"""
    with busy_worker(server, kind, 100, work) as worker:
        assert place_after_exit(server, worker) == "done"


def test_signal_before_the_start_has_returned_leaves_a_handler_its_grace(
    server: pinfold.Server,
) -> None:
    preparation = """
signalled, start = threading.Event(), pinfold.Worker.start
pinfold.Worker.start = lambda worker: (start(worker), signalled.wait(), time.sleep(0.1))
"""
    work = "os.kill(os.getpid(), signal.SIGTERM); signalled.set(); time.sleep(0.7)"
    with busy_worker(server, "app", 100, work, preparation) as worker:
        assert place_after_exit(server, worker) == "done"


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.extended_except("sync")
def test_copy_of_a_signal_does_not_kill_a_worker_that_stops_quickly(
    server: pinfold.Server, kind: str
) -> None:
    work = """
threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGTERM)).start()
atexit.register(time.sleep, 0.2)
os.kill(os.getpid(), signal.SIGTERM)
"""
    with busy_worker(server, kind, 100, work) as worker:
        assert place_after_exit(server, worker) == "done"


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("repeats_signal", [False, True])
@pytest.mark.extended_except("True-app")
def test_job_returns_over_a_slow_link(
    server: pinfold.Server, kind: str, repeats_signal: bool
) -> None:
    with busy_worker(server, kind, 1000 if repeats_signal else 0.1) as worker:
        server.delay_link(300 if kind == "app" else 150)
        worker.terminate()
        if repeats_signal:
            interrupt_until_exit(worker)
        assert place_after_exit(server, worker) == "waiting"


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.extended_except("asyncio")
def test_unconfirmed_return_is_logged_once(server: pinfold.Server, kind: str) -> None:
    with busy_worker(server, kind, 0.1) as worker:
        server.cut_link()
        worker.terminate()
        assert worker.communicate(timeout=60)[1].count("may count as crashed") == 1
        assert worker.returncode == 0


@pytest.mark.parametrize("kind", ["sync", "asyncio"])
@pytest.mark.extended_except("sync")
def test_repeated_signals_end_the_wait_for_a_dead_link(server: pinfold.Server, kind: str) -> None:
    with busy_worker(server, kind, 1000) as worker:
        server.cut_link()
        start = time.monotonic()
        interrupt_until_exit(worker)
        assert time.monotonic() - start < 20, "the worker has waited for its session of 40 s"


@pytest.mark.extended
def test_worker_still_stops_if_its_first_interrupt_is_swallowed(server: pinfold.Server) -> None:
    # This simulates gevent, where the KeyboardInterrupt can be raised in a job's greenlet.
    work = """
try:
    signal.getsignal(signal.SIGTERM)(signal.SIGTERM, None)
except KeyboardInterrupt:
    time.sleep(0.55)  # an earlier signal would be a copy
    os.kill(os.getpid(), signal.SIGTERM)
time.sleep(1000)
"""
    with busy_worker(server, "sync", 0.1, work) as worker:
        assert place_after_exit(server, worker) == "waiting"
