"""Tests that an App, the command line, the console and Prometheus count the same jobs."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from supervised import PATIENCE, failure, submitter, supervise

import pinfold

PROGRAM = Path(sys.executable).with_name("pinfold")
STATES = ("due", "delayed", "blocked", "running")


@pytest.fixture
def server(tmp_path: Path, reserve_port: Callable[[], int]) -> Iterator[tuple[str, int, int]]:
    """Yields the address of a new server, the port of its console and that of its metrics."""
    console, metrics = reserve_port(), reserve_port()
    settings = [
        "-DtickTime=200",
        "-Dadmin.enableServer=true",
        "-Dadmin.serverAddress=127.0.0.1",
        f"-Dadmin.serverPort={console}",
        "-DDigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
        "-DmetricsProvider.className=org.apache.zookeeper.metrics.prometheus."
        "PrometheusMetricsProvider",
        "-DmetricsProvider.httpHost=127.0.0.1",
        f"-DmetricsProvider.httpPort={metrics}",
    ]
    command = [PROGRAM, "serve", "--listen", "127.0.0.1:0", "--data-dir", tmp_path / "data"]
    with subprocess.Popen([*command, *settings], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout.readline().split()[-1], console, metrics
        finally:
            process.terminate()


def fetch(port: int, path: str) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.addheaders = [("Authorization", "digest super:test")]
    with opener.open(f"http://127.0.0.1:{port}{path}") as response:
        return response.read().decode()


def assert_counts(app: pinfold.App, server: tuple[str, int, int], **expected: int) -> None:
    hosts, console_port, metrics_port = server
    jobs = app.counts()
    seen = {"app": {it: getattr(jobs, "waiting" if it == "due" else it) for it in STATES}}
    seen["app"] |= {"done": jobs.done, "dead": jobs.failed + jobs.cancelled}

    command = [PROGRAM, "queue", "metrics", "/hazards", "--json", "--hosts", hosts]
    shell = json.loads(subprocess.check_output(command))
    seen["shell"] = {it: shell[it] for it in expected}

    page = json.loads(fetch(console_port, "/console/api/queue?path=/hazards"))
    seen["console"] = {it: (page["summary"] | page["states"])[it] for it in expected}

    scrape = fetch(metrics_port, "/metrics")
    samples = dict(re.findall(r"(?m)^pinfold_queue_(\w+)\S* (\S+)", scrape))
    names = {it: f"{it}_jobs" for it in STATES}
    names |= {"done": "completions_total", "dead": "failed_jobs"}
    seen["prometheus"] = {it: float(samples[name]) for it, name in names.items()}

    assert seen == dict.fromkeys(seen, expected)
    assert (jobs.failed, jobs.cancelled) == (1, 1)


def test_all_views_agree_on_the_states_of_jobs(
    tmp_path: Path, server: tuple[str, int, int]
) -> None:
    hosts = server[0]
    with supervise(tmp_path, hosts, "-p", "1", "-c", "1") as worker, submitter(hosts) as app:
        pid, later = app.remote("pid"), app.remote("pid").options(delay=3600)
        pid.submit().result(PATIENCE)
        failure(app.remote("exit_process").options(max_attempts=1).submit())
        later.submit().cancel()
        delayed = [later.submit() for _ in range(2)]
        for _ in range(3):
            pid.options(after=delayed).submit()
        running = app.remote("wait_for_file").submit("never")
        worker.wait_for_start(running)
        for _ in range(4):
            app.remote("unknown").submit()
        assert_counts(app, server, due=4, delayed=2, blocked=3, running=1, done=1, dead=2)

        # The worker is also the only master, so its job stays assigned after the kill.
        worker.process.kill()
        deadline = time.monotonic() + PATIENCE
        while app.counts().workers > 0:
            assert time.monotonic() < deadline
            time.sleep(0.05)
        assert_counts(app, server, due=5, delayed=2, blocked=3, running=0, done=1, dead=2)
        info = running.info()
        assert (info.state, info.attempts) == ("waiting", 1)
        assert "the worker has vanished" in info.waits_for
