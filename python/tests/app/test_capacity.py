"""Tests ``max_waiting``, rejected outcomes, and batches with a limit key for each job."""

from __future__ import annotations

import contextlib
import json
import time
from typing import Any

import pytest
from polling import wait_until

import pinfold


def test_max_waiting_of_a_queue_is_the_default_of_its_submissions(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        queue = pinfold.TaskQueue(client, "/queue", max_waiting=1)
        queue.submit(b"")
        with pytest.raises(pinfold.QueueFullError):
            queue.submit(b"")
        with pytest.raises(pinfold.QueueFullError):
            queue.submit_many([b""])
        queue.submit(b"", max_waiting=2)


@pytest.mark.parametrize("value", [0, -1, "3"])
def test_invalid_max_waiting_is_rejected_when_the_app_is_created(value: Any) -> None:
    with pytest.raises((TypeError, ValueError), match="max_waiting"):
        pinfold.App("/shop", max_waiting=value)


def test_submit_many_sends_jobs_with_different_limit_keys_as_one_batch(hosts: str) -> None:
    users = ["ann", "bob", "ann", "eve"]
    with contextlib.closing(pinfold.App("/shop", hosts)) as app, pinfold.Client(hosts) as client:
        send = app.remote("send", limit_key=lambda user: user, max_running=1)
        with pytest.raises(pinfold.QueueFullError):
            send.options(max_waiting=3).submit_many([(user,) for user in users])
        jobs = send.submit_many([(user,) for user in users])
        assert sorted(client.get_children("/shop/tasks")[0]) == [job.id for job in jobs]
        for job, user in zip(jobs, users, strict=True):
            header = client.get(f"/shop/tasks/{job.id}")[0].split(b"\n")[0]
            assert any(user in need for need in json.loads(header)["needs"])


def test_worker_can_be_stopped_while_it_repeats_a_denied_result(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        queue = pinfold.TaskQueue(client, "/queue")
        task = queue.submit(b"", name="send")
        client.set_acl("/queue/results", [pinfold.Acl(1 + 16, "world", "anyone")])
        worker = pinfold.Worker(client, "/queue", "w")
        worker.task(lambda _: b"sent", name="send")
        with pinfold.Master(client, "/queue"):
            worker.start()
            while not (
                client.exists(path := f"/queue/assign/w/{task}") and b"ended" in client.get(path)[0]
            ):
                time.sleep(0.01)
            worker.stop()
            status = queue.status(task)
        assert status is not None
        assert (status.state, status.attempt) == ("waiting", 1)


def test_worker_starts_on_a_full_server_and_stores_its_schedule_later() -> None:
    with (
        pinfold.Server(properties={"pinfold.dataBytes": "100000"}) as server,
        pinfold.Client(server.address) as client,
        contextlib.closing(pinfold.App("/shop", server.address)) as app,
    ):
        task = app.task(lambda text: text, name="report")
        task.schedule(cron="@yearly", args=("x" * 10_000,))
        job = task.submit("done")
        client.create("/ballast", b"x" * 90_000)
        with pytest.raises(pinfold.QuotaExceededError):
            task.submit_many([("",)] * 100)
        with app.worker():
            assert job.result(timeout=30) == "done"
            assert not client.exists("/shop/schedules/report")
            client.delete("/ballast")
            wait_until(lambda: client.exists("/shop/schedules/report"))
