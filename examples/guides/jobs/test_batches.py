"""Runs batches.py and batches.mjs under `pinfold work`, with a bulk API that the test controls."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue
from threading import Thread

import pytest
from batches import SIZE, track

import pinfold

TIMEOUT = 60
Worker = Callable[[], subprocess.Popen[bytes]]
# The events of a request, and the queue on which the request waits for its status.
Requests = Queue[tuple[list[str], Queue[int]]]


@pytest.fixture
def requests(monkeypatch: pytest.MonkeyPatch) -> Iterator[Requests]:
    received: Requests = Queue()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            status: Queue[int] = Queue()
            received.put((json.loads(self.rfile.read(int(self.headers["Content-Length"]))), status))
            self.send_response(status.get())
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        monkeypatch.setenv("BULK_URL", f"http://127.0.0.1:{server.server_port}")
        Thread(target=server.serve_forever, args=(0.01,)).start()
        yield received
        server.shutdown()


@pytest.fixture(params=["batches.py", "batches.mjs"])
def start_worker(request: pytest.FixtureRequest) -> Iterator[Worker]:
    command = ["pinfold", "work", request.param, "--python", sys.executable, "--processes", "1"]
    command += ["--concurrency", str(2 * SIZE), "--session-timeout", "4s", "--grace", "1s"]
    started: list[subprocess.Popen[bytes]] = []

    def start() -> subprocess.Popen[bytes]:
        started.append(subprocess.Popen(command, cwd=Path(__file__).parent, start_new_session=True))
        return started[-1]

    yield start
    for process in started:
        process.terminate()
        process.wait(TIMEOUT)


def submit(count: int) -> tuple[set[str], list[pinfold.Job[None]]]:
    events = [f"event {number}" for number in range(count)]
    return set(events), track.submit_many([(event,) for event in events])


def accept(requests: Requests, expected: set[str]) -> list[int]:
    """Accepts requests until all `expected` events have arrived, and returns their sizes."""
    missing, sizes = set(expected), []
    while missing:
        events, status = requests.get(timeout=TIMEOUT)
        status.put(200)
        missing -= set(events)
        sizes.append(len(events))
    return sizes


def test_jobs_share_requests_and_survive_a_failed_one(
    requests: Requests, start_worker: Worker
) -> None:
    events, jobs = submit(2 * SIZE + 7)
    start_worker()
    requests.get(timeout=TIMEOUT)[1].put(503)
    sizes = accept(requests, events)
    assert sum(sizes) == len(events)
    assert 1 < max(sizes) <= SIZE
    assert [job.result(timeout=TIMEOUT) for job in jobs] == [None] * len(jobs)


def test_only_the_job_with_a_rejected_event_fails(requests: Requests, start_worker: Worker) -> None:
    quick = track.options(max_attempts=2, initial_backoff=0.01)
    bad, *others = quick.submit_many([("bad",), ("one",), ("two",)])
    start_worker()
    unsettled = {"bad", "one", "two"}
    while unsettled:
        events, status = requests.get(timeout=TIMEOUT)
        if "bad" not in events or (events == ["bad"] and bad.info().attempts == 2):
            unsettled -= set(events)
        status.put(400 if "bad" in events else 200)
    assert [job.result(timeout=TIMEOUT) for job in others] == [None, None]
    with pytest.raises(pinfold.JobFailedError, match="400"):
        bad.result(timeout=TIMEOUT)


def test_no_event_is_lost_if_the_worker_dies(requests: Requests, start_worker: Worker) -> None:
    events, jobs = submit(SIZE + 7)
    worker = start_worker()
    # Leave a request unanswered, so that the worker dies with a batch under way.
    requests.get(timeout=TIMEOUT)
    os.killpg(worker.pid, signal.SIGKILL)
    assert all(job.info().state != "done" for job in jobs)
    start_worker()
    accept(requests, events)
    assert [job.result(timeout=TIMEOUT) for job in jobs] == [None] * len(jobs)
