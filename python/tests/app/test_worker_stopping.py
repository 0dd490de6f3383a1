"""Tests how `app.worker()` stops its handlers at shutdown, in an outage and without a master."""

from __future__ import annotations

import asyncio
import json
import queue
import threading
import time

import pytest

import pinfold

PATIENCE = 60.0
READ_AND_DELETE = 1 + 8


def test_handler_cleans_up_before_its_job_returns_to_the_queue(hosts: str) -> None:
    app, started, places = pinfold.App("/app", hosts), threading.Event(), []

    @app.task
    async def wait() -> None:
        started.set()
        try:
            await asyncio.sleep(1000)
        finally:
            await asyncio.sleep(0.1)
            places.append((await job.status_async()).state)

    job = wait.submit()
    with app.worker() as worker:
        assert started.wait(PATIENCE)
        worker.stop(0.01)
        assert places == ["assigned"]
    assert (job.status().state, job.status().attempt) == ("waiting", 1)
    app.close()


def test_result_counts_unless_the_handler_has_seen_the_stop(hosts: str) -> None:
    app = pinfold.App("/unaware", hosts)
    started, stopping = threading.Barrier(3, timeout=PATIENCE), threading.Event()

    @app.task
    def export(is_aware: bool) -> str:
        started.wait()
        if is_aware:
            pinfold.current_task().wait_cancelled()
            stopping.set()
        stopping.wait(PATIENCE)
        return "exported"

    aware, unaware = export.submit(True), export.submit(False)
    with app.worker(concurrency=2) as worker:
        started.wait()
        worker.stop(0.01)
    assert [job.status().state for job in (aware, unaware)] == ["waiting", "done"]
    app.close()


@pytest.mark.parametrize("hangs", [False, True])
def test_failed_master_stops_the_worker(hosts: str, hangs: bool) -> None:
    app, started, released = pinfold.App("/app", hosts), threading.Event(), threading.Event()
    errors: queue.SimpleQueue[pinfold.Error] = queue.SimpleQueue()

    @app.task
    def export() -> str:
        started.set()
        released.wait(2 * PATIENCE)
        return "exported"

    def work() -> None:
        try:
            app.work()
        except pinfold.Error as error:
            errors.put(error)

    job = export.submit()
    threading.Thread(target=work, daemon=True).start()
    assert started.wait(PATIENCE)
    with pinfold.Client(hosts) as client:
        [candidate] = client.get_children("/app/master").names
        [worker] = client.get_children("/app/workers").names
        # The master loses its znode, and may not create another.
        client.set_acl("/app/master", [pinfold.Acl(READ_AND_DELETE, "world", "anyone")])
        client.delete(f"/app/master/{candidate}")
        deadline = time.monotonic() + PATIENCE
        while json.loads(client.get(f"/app/workers/{worker}")[0])["capacity"] > 0:
            assert time.monotonic() < deadline, "the worker still accepts jobs"
            time.sleep(0.01)
        if not hangs:
            released.set()
        error = errors.get(timeout=PATIENCE)
        assert isinstance(error, pinfold.ClosedError)
        assert "NO_AUTH" in str(error)
        assert client.get_children("/app/workers").names == []
    if hangs:
        assert (job.status().state, job.status().attempt) == ("waiting", 1)
    else:
        assert job.result(PATIENCE) == "exported"
    released.set()
    app.close()


def test_outage_uses_no_attempt_and_does_not_stop_a_last_attempt() -> None:
    events: queue.SimpleQueue[str] = queue.SimpleQueue()
    restarted = threading.Event()
    with pinfold.Server(tick_time_ms=100) as server:
        app = pinfold.App("/app", server.address, session_timeout_ms=1_500)

        @app.task
        def export(name: str) -> int:
            task = pinfold.current_task()
            events.put(f"start {name}")
            while not restarted.is_set():
                if task.wait_cancelled(0.01):
                    events.put(f"cancel {name}")
                    # The client would normally give the session up meanwhile.
                    time.sleep(1)
                    events.put(f"return {name}")
                    break
            return task.attempt

        with app.worker(concurrency=3):
            jobs = [export.options(max_attempts=1).submit("last"), export.submit("first")]
            assert {events.get(timeout=PATIENCE) for _ in jobs} == {"start last", "start first"}
            server.crash()
            assert [events.get(timeout=PATIENCE) for _ in jobs] == ["cancel first", "return first"]
            server.restart()
            restarted.set()
            assert [job.result(PATIENCE) for job in jobs] == [1, 1]
        assert (events.get_nowait(), events.empty()) == ("start first", True)
        app.close()


def test_retry_waits_for_the_handler_that_timed_out(hosts: str) -> None:
    app, released = pinfold.App("/overlap", hosts), threading.Event()

    @app.task(time_limit=0.3, initial_backoff=0)
    def export() -> bool:
        return released.wait(PATIENCE if pinfold.current_task().attempt == 1 else 0)

    with app.worker():
        job = export.submit()
        while "work of its last attempt" not in (status := job.status()).waits_for:
            assert status.state not in ("done", "dead")
            time.sleep(0.01)
        released.set()
        assert job.result(PATIENCE) is True
    app.close()
