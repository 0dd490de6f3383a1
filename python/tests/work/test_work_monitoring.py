"""Tests the metrics, the probes and the JSON log of `pinfold work`."""

from __future__ import annotations

import http.client
import json
import socket
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from polling import wait_until
from supervised import Supervisor, failure, submitter, supervise

import pinfold

ODD_NAME = 'odd "name" \\'
TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"
SOURCE = f"""
import os, time, pinfold
app = pinfold.App("/hazards")

@app.task(name={ODD_NAME!r})
def shout():
    raise ValueError("first\\nsecond\\x1b\\u2028" + "x" * 1_000_000 + "end")

@app.task
def retry():
    raise pinfold.Retry(0.01)

@app.task
def crash():
    os._exit(7)

@app.task
def hold():
    while not os.path.exists("release"):
        time.sleep(0.01)
"""


class Endpoint:
    """The HTTP port of a supervisor."""

    def __init__(self, supervisor: Supervisor) -> None:
        self.port = int(supervisor.wait_for(r"address\W+127\.0\.0\.1:(\d+)")[0])

    def get(self, path: str) -> tuple[int, str]:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def value(self, series: str) -> float:
        samples = dict(line.rsplit(" ", 1) for line in self.get("/metrics")[1].splitlines())
        return float(samples.get(f"pinfold_worker_{series}", "nan"))


def test_attempts_appear_in_the_metrics_and_the_json_log(tmp_path: Path, hosts: str) -> None:
    (tmp_path / "tasks.py").write_text(SOURCE)
    options = ["-p", "1", "--http", "127.0.0.1:0", "--log-format", "json"]
    with supervise(tmp_path, hosts, *options) as supervisor, submitter(hosts) as app:
        app.on_submit(lambda _, it: it.update(traceparent=f"00-{TRACE_ID}-00f067aa0ba902b7-01"))
        endpoint = Endpoint(supervisor)
        held = app.remote("hold").submit()
        wait_until(lambda: endpoint.value("busy_slots") == endpoint.value("slots") == 1)
        assert endpoint.value("children_memory_bytes") > 1 << 20
        assert endpoint.value('attempts_total{task="crash",outcome="failed"}') == 0
        shout = app.remote(ODD_NAME, max_attempts=1).submit()
        time.sleep(0.2)
        (tmp_path / "release").touch()
        retry = app.remote("retry", max_attempts=2).submit()
        crash = app.remote("crash", max_attempts=1).submit()
        for job in (shout, retry, crash):
            failure(job)
        supervisor.wait_for('"outcome":', 5)
        odd = r'task="odd \"name\" \\"'
        for series in (
            'attempts_total{task="hold",outcome="done"}',
            'attempts_total{task="retry",outcome="retry"}',
            'attempts_total{task="retry",outcome="failed"}',
            f'attempts_total{{{odd},outcome="failed"}}',
            'child_restarts_total{reason="crashed"}',
        ):
            assert endpoint.value(series) == 1, series
        assert endpoint.value('run_seconds_sum{task="hold"}') >= 0.2
        assert endpoint.value(f"wait_seconds_sum{{{odd}}}") >= 0.1
        assert supervisor.stop() == 0

    assert max(map(len, supervisor.output.splitlines())) < 12_000
    records: list[Any] = [json.loads(line) for line in supervisor.output.splitlines()]
    attempts = {(it["job_id"], it["attempt"]): it for it in records if "outcome" in it}
    assert {it["trace_id"] for it in attempts.values()} == {TRACE_ID}
    assert attempts[held.id, 1]["duration_ms"] >= 200
    assert [attempts[retry.id, attempt]["level"] for attempt in (1, 2)] == ["INFO", "WARN"]
    assert "stack_trace" not in attempts[retry.id, 1]
    record = attempts[shout.id, 1]
    assert record["job_name"] == ODD_NAME
    assert record["reason"].startswith("ValueError: first\nsecond\x1b\u2028")
    assert "in shout" in record["stack_trace"]


def test_outage_makes_a_worker_unready_but_leaves_it_live(tmp_path: Path) -> None:
    with pinfold.Server() as server, ExitStack() as stack:
        options = ["-p", "1", "--http", "127.0.0.1:0"]
        endpoint = Endpoint(stack.enter_context(supervise(tmp_path, server.address, *options)))
        wait_until(lambda: endpoint.get("/readyz") == (200, "ok\n"))
        for _ in range(50):
            stack.enter_context(socket.create_connection(("127.0.0.1", endpoint.port)))
        server.crash()
        wait_until(lambda: endpoint.get("/readyz")[0] == 503)
        assert "not connected" in endpoint.get("/readyz")[1]
        assert endpoint.get("/livez")[0] == 200
        assert endpoint.value("ready") == 0
        server.restart()
        wait_until(lambda: endpoint.get("/readyz")[0] == 200)

        with supervise(tmp_path, server.address, "--http", f"127.0.0.1:{endpoint.port}") as second:
            assert second.wait() == 125
            assert "cannot listen on --http" in second.output


def test_probes_on_all_interfaces_accept_ipv6(tmp_path: Path) -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6")
    options = ["-p", "1", "--http", "0.0.0.0:0"]
    with pinfold.Server() as server, supervise(tmp_path, server.address, *options) as supervisor:
        port = int(supervisor.wait_for(r"address\W+\S+:(\d+)")[0])
        for host in ("127.0.0.1", "::1"):
            with closing(http.client.HTTPConnection(host, port)) as connection:
                connection.request("GET", "/livez")
                assert connection.getresponse().status == 200
