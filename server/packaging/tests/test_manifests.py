"""Runs the servers as statefulset.yaml does, and checks that the manifests agree."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml
from containers import PACKAGING, ROOT, SERVERS, Containers, fetch, manifests, run, wait_until

OBJECTS = manifests()
SETTINGS = OBJECTS["ConfigMap", "pinfold"]["data"]["zoo.cfg"]
PROMETHEUS = OBJECTS["ConfigMap", "pinfold-prometheus"]["data"]["prometheus.yml"]
SCALER = OBJECTS["ScaledObject", "pinfold-worker"]["spec"]["triggers"][0]["metadata"]
SECRET = {"name": "pinfold-metrics", "key": "token"}


def start_pod(containers: Containers, ordinal: int, settings: str) -> subprocess.Popen[bytes]:
    [container] = OBJECTS["StatefulSet", "pinfold"]["spec"]["template"]["spec"]["containers"]
    host, variables = SERVERS[ordinal], dict[str, str]()

    def expand(text: str) -> str:
        text = text.replace("/etc/pinfold", str(disk))
        return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)

    disk = containers.directory / host
    disk.mkdir(exist_ok=True)
    (disk / "zoo.cfg").write_text(settings.replace("=/data", f"={disk}/data"))
    for variable in container["env"]:
        if "value" in variable:
            variables[variable["name"]] = expand(variable["value"])
        elif variable["valueFrom"].get("secretKeyRef") == SECRET:
            variables[variable["name"]] = "s3cret"
        else:
            variables[variable["name"]] = f"pinfold-{ordinal}"
    command = ["pinfold", "serve", *map(expand, container["args"])]
    environment = containers.environment(host, variables)
    return containers.start(host, command, env=environment, stdout=subprocess.DEVNULL)


def test_one_server_grows_to_three_and_prometheus_sees_its_queue(containers: Containers) -> None:
    alone = start_pod(containers, 0, re.sub(r"server\.[23]=.*\n", "", SETTINGS))
    run("pinfold", "queue", "submit", "/shop", "x", "--hosts", "zoo1:2181", "--connect-timeout=90s")
    for ordinal in (1, 2):
        start_pod(containers, ordinal, SETTINGS.replace("initLimit=10", "initLimit=1"))
    # The warning comes after the time for which a majority waits before it bootstraps.
    for host in SERVERS[1:]:
        wait_until(lambda host=host: "[1] may have data" in containers.log(host))
        assert fetch(f"http://{host}:8080/livez")
        assert not fetch(f"http://{host}:8080/readyz")
    alone.terminate()
    alone.wait()
    start_pod(containers, 0, SETTINGS)

    job = yaml.safe_load(PROMETHEUS)["scrape_configs"][0]
    for target in job["static_configs"][0]["targets"]:
        url = f"http://{target}/metrics"
        text = wait_until(
            lambda url=url: fetch(url, Authorization="Bearer s3cret"),
            lambda text: 'pinfold_queue_due_jobs{queue="/shop"} 1\n' in text,
        )
        assert all(series in text for series in re.findall(r"pinfold_\w+{.*?}", SCALER["query"]))
        assert "/shop" not in fetch(url)


def test_prometheus_accepts_its_configuration_and_mounts_the_token(tmp_path: Path) -> None:
    pod = OBJECTS["Deployment", "pinfold-prometheus"]["spec"]["template"]["spec"]
    paths = {it["name"]: it["mountPath"] for it in pod["containers"][0]["volumeMounts"]}
    [secret] = [it for it in pod["volumes"] if "secret" in it]
    assert secret["secret"]["secretName"] == SECRET["name"]
    (tmp_path / SECRET["key"]).write_text("s3cret")
    text = PROMETHEUS.replace(paths[secret["name"]], str(tmp_path))
    (tmp_path / "prometheus.yml").write_text(text.replace(paths["alerts"], str(PACKAGING)))
    run("promtool", "check", "config", tmp_path / "prometheus.yml")


def test_backup_and_maintenance_use_the_image_and_the_user_of_the_servers() -> None:
    server = OBJECTS["StatefulSet", "pinfold"]["spec"]["template"]["spec"]
    backup = OBJECTS["CronJob", "pinfold-backup"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    for pod in (backup, OBJECTS["Pod", "pinfold-maintenance"]["spec"]):
        assert pod["containers"][0]["image"] == server["containers"][0]["image"]
        assert pod["securityContext"].items() >= server["securityContext"].items()
        assert pod["securityContext"]["seLinuxOptions"]["level"]


def test_backup_job_ends_before_the_next_one_and_has_an_alert() -> None:
    cron_job = OBJECTS["CronJob", "pinfold-backup"]
    assert cron_job["spec"]["schedule"] == "@hourly"
    assert cron_job["spec"]["jobTemplate"]["spec"]["activeDeadlineSeconds"] < 3600
    assert f'cronjob="{cron_job["metadata"]["name"]}"' in (PACKAGING / "alerts.yml").read_text()


def test_prometheus_finds_each_worker_once_in_either_address_family() -> None:
    jobs = {job["job_name"]: job for job in yaml.safe_load(PROMETHEUS)["scrape_configs"]}
    assert [it["type"] for it in jobs["pinfold-workers"]["dns_sd_configs"]] == ["A", "AAAA"]
    assert OBJECTS["Service", "pinfold-workers"]["spec"]["ipFamilyPolicy"] == "SingleStack"


def admits(app: str, port: int, peer: Any) -> bool:
    rules = OBJECTS["NetworkPolicy", app]["spec"]["ingress"]
    return any(peer in rule["from"] and {"port": port} in rule.get("ports", []) for rule in rules)


def test_autoscaler_reaches_prometheus_and_prometheus_reaches_the_servers() -> None:
    address = urlsplit(SCALER["serverAddress"])
    name, namespace, _ = str(address.hostname).split(".")
    assert (
        f"kubectl create namespace {namespace}\n"
        in (ROOT / "docs/servers/deployment.md").read_text()
    )
    service = OBJECTS["Service", name]["spec"]
    assert [port["port"] for port in service["ports"]] == [address.port]
    keda = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "keda"}}}
    assert admits(service["selector"]["app"], service["ports"][0]["port"], keda)
    assert admits("pinfold", 7000, {"podSelector": {}})
