"""Tests that a retry, a limit and a hold wait for the slow work of a stopped attempt."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from supervised import PATIENCE, submitter, supervise

import pinfold
import pinfold.asyncio
from pinfold._client import executors

SOURCE = """
import asyncio, os, time, pinfold
app = pinfold.App("/hazards")

def write() -> None:
    os.write(1, b"writing\\n")
    while not os.path.exists("release"):
        time.sleep(0.01)

@app.task
async def export(is_slow: bool) -> bool:
    if is_slow and pinfold.current_task().attempt == 1:
        await asyncio.to_thread(write)
    return os.path.exists("release")

@app.task
async def neighbour() -> None:
    os.write(1, b"neighbour\\n")
    await asyncio.Event().wait()
"""


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    with closing(pinfold.App("/app", hosts)) as app:
        yield app


@pytest.fixture
def release() -> Iterator[threading.Event]:
    event = threading.Event()
    yield event
    event.set()


def test_retry_and_limit_wait_for_a_thread_of_a_shared_child(hosts: str, tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(SOURCE)
    options = ["-p1", "-c10", "--grace=0s"]
    with supervise(tmp_path, hosts, *options) as supervisor, submitter(hosts) as app:
        app.remote("neighbour").submit()
        supervisor.wait_for("neighbour\n")
        export = app.remote("export", initial_backoff=0, time_limit=PATIENCE)
        slow = export.options(time_limit=0.2)
        retried, limited = slow.submit(True), slow.options(max_running=1).submit(True)
        supervisor.wait_for("writing", 2)
        successor = export.options(max_running=1).submit(False)
        supervisor.wait_for("timed-out", 2)
        assert export.submit(False).result(PATIENCE) is False
        (tmp_path / "release").touch()
        assert [job.result(20) for job in (retried, limited, successor)] == [True] * 3


def test_left_thread_keeps_its_limit_but_not_its_slot(
    app: pinfold.App, release: threading.Event
) -> None:
    started = threading.Event()

    @app.task
    async def export(is_slow: bool) -> bool:
        if is_slow:
            await asyncio.to_thread(lambda: (started.set(), release.wait(PATIENCE)))
        return release.is_set()

    with app.worker(concurrency=1):
        limited = export.options(max_running=1)
        cancelled, successor = limited.submit(True), limited.submit(False)
        assert started.wait(PATIENCE)
        cancelled.cancel()
        for _ in range(2):
            assert export.submit(False).result(PATIENCE) is False
        release.set()
        assert successor.result(20) is True


@pytest.mark.parametrize("is_cancelled_first", [False, True])
async def test_provide_waits_for_the_thread_of_a_stopped_handler(
    app: pinfold.App,
    hosts: str,
    release: threading.Event,
    monkeypatch: pytest.MonkeyPatch,
    is_cancelled_first: bool,
) -> None:
    # The end of a hold waits for a handler's own call without this limit.
    monkeypatch.setattr(executors, "HUNG_SECONDS", 0.05)
    loop, started, stopped = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event()

    def write() -> None:
        loop.call_soon_threadsafe(started.set)
        release.wait(PATIENCE)

    @app.task(needs=["s1"])
    async def store() -> None:
        try:
            await asyncio.to_thread(write)
        finally:
            stopped.set()

    async with app.worker() as worker, pinfold.asyncio.Client(hosts) as client:
        hold = await pinfold.asyncio.Lock(client, "/lock").acquire()
        providing = asyncio.create_task(worker.provide_async("s1", hold))
        job = await store.submit_async()
        await started.wait()
        if is_cancelled_first:
            await job.cancel_async()
            await stopped.wait()
        await hold.release()
        await stopped.wait()

        # No event marks that a call keeps waiting.
        await asyncio.wait([providing], timeout=0.3)
        assert not providing.done()
        release.set()
        await asyncio.wait_for(providing, 20)
