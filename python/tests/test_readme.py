"""Tests a JSON worker that completes, rejects and gives back tasks."""

from __future__ import annotations

from typing import Any

import pytest

import pinfold


def test_tasks(hosts: str) -> None:
    with pinfold.Client(hosts) as client, pinfold.Master(client, "/app", keep_results_ms=3_600_000):
        worker = pinfold.Worker(client, "/app", capacity=4)  # each has a name of its own

        @worker.json_task  # gets the payload from JSON, and what it gives is the result as JSON
        def double(number: Any) -> Any:
            if not isinstance(number, int):
                raise pinfold.Fatal("no number")  # no other attempt would mend it
            if number >= 2**31:
                raise pinfold.GiveBack  # for another worker; the attempt does not count
            return number * 2

        with worker:
            queue = pinfold.TaskQueue(client, "/app")
            task = queue.submit_json(21, max_attempts=5)
            assert queue.result_json(task, timeout=30) == 42
            with pytest.raises(pinfold.TaskFailedError, match="no number"):
                queue.result(queue.submit_json("21"), timeout=30)
            large = queue.submit_json(2**31)
            with pinfold.Worker(client, "/app", "w2", lambda _: b"large"):
                worker.pause()
                assert queue.result(large, timeout=30).attempt == 1
