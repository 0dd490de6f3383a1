"""Tests that the jobs of one multi, which share a fencing token, stay independent."""

from __future__ import annotations

import asyncio
import json
import queue
import threading
from collections.abc import Iterator, Sequence

import pytest

import pinfold

ROOT = "/shared"


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App(ROOT, hosts)
    yield app
    app.close()


def assign_together(hosts: str, ids: Sequence[str]) -> None:
    """Assigns waiting jobs to the only worker with one multi, as a master does."""
    with pinfold.Client(hosts) as client:
        (worker,) = client.get_children(f"{ROOT}/workers").names
        ops = []
        for job_id in ids:
            waiting = f"{ROOT}/tasks/{job_id}"
            data, _ = client.get(waiting)
            assert data is not None
            head, payload = data.split(b"\n", 1)
            # A third assignment has the longest deadline, which a busy machine does not miss.
            head = json.dumps({**json.loads(head), "turn": 3, "ordinary": True}).encode()
            path = f"{ROOT}/assign/{worker}/{job_id}"
            ops.append(pinfold.MultiOp.delete(waiting))
            ops.append(pinfold.MultiOp.create(path, head + b"\n" + payload))
        client.multi(ops)


@pytest.mark.parametrize("name", ["blocking", "waiting"])
def test_cancellation_stops_only_its_own_job(app: pinfold.App, hosts: str, name: str) -> None:
    tokens: queue.Queue[int] = queue.Queue()
    stopped: queue.Queue[str] = queue.Queue()
    may_finish = threading.Event()

    @app.task(name="blocking")
    def blocking() -> str:
        attempt = pinfold.current_task()
        tokens.put(attempt.token)
        while not may_finish.wait(0.01):
            if attempt.is_cancelled:
                stopped.put(attempt.id)
                break
        return attempt.id

    @app.task(name="waiting")
    async def waiting() -> str:
        attempt = pinfold.current_task()
        tokens.put(attempt.token)
        try:
            await asyncio.to_thread(may_finish.wait)
        except asyncio.CancelledError:
            stopped.put(attempt.id)
            raise
        return attempt.id

    task = blocking if name == "blocking" else waiting
    jobs = [task.submit() for _ in range(3)]
    app.pause()
    with app.worker(concurrency=3):
        try:
            assign_together(hosts, [job.id for job in jobs])
            assert len({tokens.get() for _ in jobs}) == 1
            assert jobs[1].cancel()
            assert stopped.get() == jobs[1].id
        finally:
            may_finish.set()
        assert [jobs[0].result(), jobs[2].result()] == [jobs[0].id, jobs[2].id]
    assert stopped.empty()
