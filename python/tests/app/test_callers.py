"""Tests the checks and timeouts that protect the callers of an application."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from datetime import timedelta, timezone
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest

import pinfold


def test_timeouts_hold_while_the_server_does_not_respond() -> None:
    # The session outlasts the test's own time limit, so a call that ignores its timeout hangs.
    with pinfold.Server(tick_time_ms=30_000) as server:
        app = pinfold.App("/shop", server.address, submit_timeout=0.2, session_timeout_ms=600_000)
        ping = app.remote("ping")
        job = ping.options(submit_timeout=60).submit()
        calls: list[Callable[[], object]] = [
            ping.submit,
            lambda: ping.submit_many([(1,), (2,)]),
            lambda: asyncio.run(ping.submit_async()),
            lambda: job.result(timeout=0.2),
            lambda: ping.job(job.id).result(timeout=0.2),
            lambda: ping.job(job.id).cancel(timeout=0.2),
        ]
        server.pause_link()
        for call in calls:
            with pytest.raises(pinfold.CallTimeoutError):
                call()
        server.restore_link()
        app.close()


def test_timeout_of_zero_finds_a_result_over_a_slow_link() -> None:
    with pinfold.Server() as server, closing(pinfold.App("/shop", server.address)) as app:
        echo = app.task(name="echo")(lambda text: text)
        with app.worker():
            job = echo.submit("a")
            job.result()
        server.delay_link(400)
        assert echo.job(job.id).result(timeout=0) == "a"
        server.delay_link(0)


def test_task_refuses_the_job_of_another_task(hosts: str) -> None:
    with closing(pinfold.App("/shop", hosts)) as app:
        thumbnail, reset = (app.task(lambda: "link", name=it) for it in ("thumbnail", "reset"))
        done, waiting, dead = (reset.options(delay=it).submit() for it in (0, 600, 600))
        with app.worker():
            done.result()
        dead.cancel()
        for job in (done, waiting, dead):
            other = thumbnail.job(job.id)
            for call in (other.result, other.status, other.progress, other.cancel):
                with pytest.raises(pinfold.NoNodeError, match="is not a job of task thumbnail"):
                    call()
        states = [reset.job(job.id).status().state for job in (done, waiting, dead)]
        assert states == ["done", "waiting", "dead"]


def test_metrics_count_waiting_from_the_due_time() -> None:
    with pinfold.Server() as server, pinfold.Client(server.address) as client:
        queue, hour_ms = pinfold.TaskQueue(client, "/shop"), 3_600_000
        queue.submit_many([b""] * 100, delay_ms=24 * hour_ms)
        task = queue.submit(b"", delay_ms=hour_ms)
        assert (queue.metrics().delayed, queue.metrics().oldest_waiting_ms) == (101, -1)
        server.step_clock(hour_ms + 1000)
        metrics = queue.metrics()
        assert (metrics.waiting, metrics.delayed) == (101, 100)
        assert 0 <= metrics.oldest_waiting_ms < hour_ms
        with (
            pinfold.Master(client, "/shop"),
            pinfold.Worker(client, "/shop", handler=lambda _: b""),
        ):
            queue.result(task)
        assert queue.metrics().waited_count == 1
        assert queue.metrics().waited_max_ms < hour_ms


@pytest.mark.extended
def test_restart_of_the_development_server_does_not_stall_a_caller(
    tmp_path: Path, reserve_port: Callable[[], int]
) -> None:
    source = "import pinfold\napp = pinfold.App('/shop')\napp.task(lambda: 1, name='one')"
    (tmp_path / "tasks.py").write_text(source)
    hosts = f"127.0.0.1:{reserve_port()}"
    command = [
        sys.executable,
        "-m",
        "pinfold",
        "work",
        "tasks:app",
        "-p1",
        "--dev",
        "--hosts",
        hosts,
    ]
    with closing(pinfold.App("/shop", hosts, session_timeout_ms=40_000)) as app:
        one = app.remote("one", submit_timeout=20)
        for count in (50, 1):
            with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE) as work:
                try:
                    assert work.stderr is not None
                    assert any(b" ready " in line for line in work.stderr)
                    assert [job.result() for job in one.submit_many([()] * count)] == [1] * count
                finally:
                    work.terminate()


def test_schedule_accepts_time_zone_objects(hosts: str) -> None:
    with closing(pinfold.App("/shop", hosts)) as app, pinfold.Client(hosts) as client:
        task = app.task(lambda: None, name="report")
        task.schedule("a", cron="@daily", zone=ZoneInfo("Europe/Berlin"))
        task.schedule("b", cron="@daily", zone=timezone.utc)
        with app.worker():
            zones = [it.zone for it in pinfold.Schedules(client, "/shop").list()]
        assert zones == ["Europe/Berlin", "UTC"]


@pytest.mark.parametrize(
    "option",
    [{"zone": timezone(timedelta(hours=1))}, {"cron": 5}, {"args": "abc"}, {"skip_overlap": "yes"}],
)
def test_schedule_rejects_an_option_by_name(option: dict[str, Any]) -> None:
    task = pinfold.App("/shop").task(lambda *_: None, name="report")
    with pytest.raises(TypeError, match=f"schedule report: {min(option)} must be"):
        task.schedule(**{"cron": "@daily", **option})
