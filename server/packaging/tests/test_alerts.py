"""Runs the services of compose.yaml with a real Prometheus, and sees alerts fire and clear."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import yaml
from containers import (
    CONNECT_STRING,
    PACKAGING,
    PATIENCE,
    ROOT,
    SERVERS,
    Containers,
    fetch,
    instruction,
    run,
    services,
    wait_until,
)
from prometheus import query, start_prometheus, values

import pinfold

QUEUE_ALERTS = {"PinfoldQueueWithoutWorkers", "PinfoldQueueBacklog"}


def start_worker(containers: Containers, service: dict[str, Any]) -> subprocess.Popen[bytes]:
    entrypoint = json.loads(instruction(PACKAGING / "worker/Dockerfile", "ENTRYPOINT"))
    variables = os.environ | service["environment"] | {"PINFOLD_PYTHON": sys.executable}
    command = entrypoint + service["command"]
    return containers.start("worker", command, env=variables, cwd=ROOT / "examples/app")


def firing() -> set[str]:
    # No node exporter delivers the metrics of a backup here, and a frozen server's sync is slow.
    ignored = "Pinfold(BackupMissing|DiskSlow|DiskPausing)"
    alerts = query(f'ALERTS{{alertstate="firing",alertname!~"{ignored}"}}')
    return {series["metric"]["alertname"] for series in alerts}


def check_names(containers: Containers, leader: str) -> None:
    """Checks Pinfold's own names with promtool, and compares them with the reference."""
    directory = containers.directory
    backup = [directory / leader / "data", directory / "backup"]
    run("pinfold", "backup", *backup, "--metrics-file", directory / "backup.prom")
    server = fetch(f"http://{leader}:7000/metrics", Authorization="Bearer example")
    own = re.findall(r"^(?:# \w+ )?pinfold_.*\n", server, re.MULTILINE)
    text = "".join([*own, fetch("http://worker:9400/metrics"), read(directory / "backup.prom")])
    run("promtool", "check", "metrics", text=text)
    # These servers have no certificates.
    exported = {*re.findall(r"# TYPE (pinfold_\w+)", text)}
    exported.add("pinfold_certificate_expiry_timestamp_seconds")
    # This App has no outbox. The tests of the outbox read these metrics.
    outbox = ("up", "rows", "failed_rows", "oldest_age_seconds", "receipts_age_seconds")
    exported.update(f"pinfold_outbox_{name}" for name in outbox)
    # These appear only after a minute. test_recipe_alerts.py reads them.
    exported.update(("pinfold_election_candidates", "pinfold_partitioner_settled"))
    assert exported == {*re.findall(r"pinfold_\w+", read(ROOT / "docs/reference/metrics.md"))}
    series = re.findall(r"^pinfold_\w+", text, re.MULTILINE)
    assert exported.union(series) >= {*re.findall(r"pinfold_\w+", read(PACKAGING / "alerts.yml"))}
    for name in ("looking_count", "quorum_size", "snapshot_error_count", "uptime"):
        assert f"\n{name} " in server


def read(path: Path) -> str:
    return path.read_text()


def test_alerts_fire_and_clear(containers: Containers) -> None:
    compose = services(PACKAGING / "compose.yaml")
    servers = {it: containers.start_server(it, compose[it]["environment"]) for it in SERVERS}
    worker = start_worker(containers, compose["worker"])
    start_prometheus(containers)
    app = pinfold.App("/shop", CONNECT_STRING)
    containers.callback(app.close)
    add = app.remote("add", max_attempts=1)
    wait_until(lambda: fetch("http://worker:9400/readyz"))
    assert add.submit(1, 2).result(PATIENCE) == 3
    wait_until(lambda: values("pinfold_queue_completions_total") == [1, 1, 1])
    wait_until(lambda: values('pinfold_worker_attempts_total{outcome="done"}') == [1])
    wait_until(firing, lambda names: not names)
    [leader] = [it["metric"]["instance"].split(":")[0] for it in query("pinfold_leader == 1")]
    check_names(containers, leader)

    # The faults overlap, because most of the time passes in waiting for Prometheus.
    failed = add.submit("not", "numbers")
    wait_until(lambda: "PinfoldJobsFailing" in firing())
    worker.terminate()
    assert worker.wait() == 0
    waiting = add.submit_many([(1, 2)] * 5)
    filler = containers.directory / leader / "filler"
    disk = os.statvfs(filler.parent)
    with filler.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, (disk.f_bavail - disk.f_blocks // 10) * disk.f_frsize)
    follower = next(host for host in SERVERS if host != leader)
    servers[follower].send_signal(signal.SIGSTOP)
    faults = {"PinfoldDiskFilling", "PinfoldFollowerLagging", "PinfoldServerDown"}
    wait_until(firing, lambda names: names >= faults | QUEUE_ALERTS)
    [lagging] = query('ALERTS{alertname="PinfoldFollowerLagging",alertstate="firing"}')
    assert f"zoo{lagging['metric']['server']}" == follower
    scaler = yaml.safe_load(read(PACKAGING / "worker/autoscaler.yaml"))
    assert values(scaler["spec"]["triggers"][0]["metadata"]["query"]) == [len(waiting)]

    servers[follower].send_signal(signal.SIGCONT)
    filler.unlink()
    start_worker(containers, compose["worker"])
    run("pinfold", "delete", f"/shop/dead/{failed.id}", "--hosts", CONNECT_STRING)
    wait_until(firing, lambda names: not names)
    assert [job.result(PATIENCE) for job in waiting] == [3] * len(waiting)


def test_deployment_passes_its_probes(containers: Containers) -> None:
    deployment = yaml.safe_load(read(PACKAGING / "worker/deployment.yaml"))
    [container] = deployment["spec"]["template"]["spec"]["containers"]
    containers.start_server("zoo1", {})
    service = {"command": container["args"], "environment": {"PINFOLD_HOSTS": "zoo1:2181"}}
    start_worker(containers, service)
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    for name in ("livenessProbe", "readinessProbe"):
        probe = container[name]["httpGet"]
        url = f"http://worker:{ports[probe['port']]}{probe['path']}"
        wait_until(lambda url=url: fetch(url))
