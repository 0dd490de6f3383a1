"""Starts the server as the image does, with the variables of ZooKeeper's official image."""

from __future__ import annotations

import json
import re
import signal
import subprocess

import pytest
from containers import PACKAGING, PATIENCE, SERVERS, Containers, instruction, run, wait_until

LIST = " ".join(f"server.{n}=zoo{n}:2888:3888;2181" for n in (1, 2, 3))


def pinfold(host: str, *arguments: str) -> str:
    return run("pinfold", *arguments, "--hosts", f"{host}:2181", "--connect-timeout", "90s")


# The official image's example has the same list on every server. Its earlier version, which many
# files still follow, has 0.0.0.0 in place of each server's own name.
@pytest.mark.parametrize("own", ["{}", "0.0.0.0"])
def test_three_servers_form_an_ensemble(containers: Containers, own: str) -> None:
    for number, host in enumerate(SERVERS, 1):
        servers = LIST.replace(host, own.format(host))
        containers.start_server(host, {"ZOO_MY_ID": str(number), "ZOO_SERVERS": servers})
    pinfold("zoo1", "create", "/shared", "everywhere")
    for host in SERVERS:
        wait_until(lambda host=host: "shared" in pinfold(host, "ls", "/"))
        assert "ignoring" not in containers.log(host)


def test_new_servers_wait_for_a_standalone_server(containers: Containers) -> None:
    def start(number: int) -> None:
        variables = {"ZOO_MY_ID": str(number), "ZOO_SERVERS": LIST, "ZOO_INIT_LIMIT": "2"}
        containers.start_server(f"zoo{number}", variables)

    alone = containers.start_server("zoo1", {})
    pinfold("zoo1", "create", "/kept")
    start(2)
    start(3)
    outcomes = re.compile("may have data|bootstrapping")
    assert wait_until(lambda: outcomes.findall(containers.log("zoo2")))[0] == "may have data"
    alone.terminate()
    alone.wait()
    start(1)
    wait_until(lambda: "kept" in pinfold("zoo3", "ls", "/"))


@pytest.mark.parametrize(
    "variables",
    [
        {
            "ZOO_PORT": "2999",
            "ZOO_CFG_EXTRA": "enforce.auth.enabled=true enforce.auth.schemes=digest",
        },
        {"ZOO_MY_ID": "1", "ZOO_SERVERS": LIST.replace("2181", "2998")},
    ],
    ids=["port-and-authentication", "no-quorum"],
)
def test_health_check_fails_only_if_a_restart_helps(
    containers: Containers, variables: dict[str, str]
) -> None:
    command = json.loads(instruction(PACKAGING / "Dockerfile", "HEALTHCHECK").partition("CMD")[2])

    def check() -> int:
        environment = containers.environment("zoo1", variables)
        return containers.start("zoo1", command, env=environment, stdout=subprocess.DEVNULL).wait()

    server = containers.start_server("zoo1", variables)
    wait_until(check, lambda status: status == 0)
    server.kill()
    server.wait()
    assert check() == 1


def test_misread_settings_are_logged(containers: Containers) -> None:
    disk = containers.directory / "zoo1"
    (disk / "conf").mkdir(parents=True)
    lines = ["enforceQuota=true # on", "skipACL=true", "audit.enable=False", f"dataDir={disk}/data"]
    (disk / "conf/zoo.cfg").write_text("\n".join([*lines, "clientPort=2181"]))
    containers.start_server("zoo1", {"ZOOKEEPER_SERVERS": "a:1:2", "KAFKA_OPTS": "secret"})
    pinfold("zoo1", "ls", "/")
    log = containers.log("zoo1")
    assert 'line 1: enforceQuota="true # on" is read as false' in log
    assert "line 1: the text after '#' is part of the value" in log
    assert 'line 2: skipACL="true" is read as no' in log
    assert "ignoring KAFKA_OPTS, ZOOKEEPER_SERVERS" in log
    assert "runs alone" in log
    assert "audit.enable" not in log
    assert "secret" not in log


@pytest.mark.parametrize(
    ("name", "value"), [("ZOO_ENABLE_AUTH", "yes"), ("ZOOKEEPER_SERVERS", "a:1:2;b:1:2")]
)
def test_unsafe_variable_of_another_image_stops_the_server(
    containers: Containers, name: str, value: str
) -> None:
    assert containers.start_server("zoo1", {name: value}).wait(PATIENCE) == 1
    assert f"environment: {name}" in containers.log("zoo1")


def test_server_without_a_list_serves_although_standalone_is_off(containers: Containers) -> None:
    containers.start_server("zoo1", {"ZOO_STANDALONE_ENABLED": "false"})
    assert pinfold("zoo1", "ls", "/") == "zookeeper\n"


def test_mounted_file_overrides_the_variables(containers: Containers) -> None:
    disk = containers.directory / "zoo1"
    (disk / "conf").mkdir(parents=True)
    (disk / "conf/zoo.cfg").write_text(f"dataDir={disk}/data\nclientPort=2181\n")
    containers.start_server("zoo1", {"ZOO_SERVERS": LIST})
    pinfold("zoo1", "create", "/alone")
    assert "ignoring ZOO_SERVERS: a configuration file" in containers.log("zoo1")


def test_json_log_names_ignored_variables_and_sighup(containers: Containers) -> None:
    variables = {"PINFOLD_LOG_FORMAT": "json", "ZOO_CLIENT_PASSWORD": "secret", "ZOO_MY_ID": "2"}
    server = containers.start_server("zoo1", variables)
    pinfold("zoo1", "ls", "/")
    server.send_signal(signal.SIGHUP)
    wait_until(lambda: "SIGHUP" in containers.log("zoo1"))
    pinfold("zoo1", "create", "/still-running")
    assert containers.start_server("zoo1", variables | {"ZOO_TICK_TIME": '"\n'}).wait() == 1

    records = [json.loads(line) for line in containers.log("zoo1").splitlines()]
    warnings = " ".join(record["message"] for record in records if record["level"] == "WARN")
    assert "ZOO_CLIENT_PASSWORD" in warnings
    assert "runs alone" in warnings
    assert "secret" not in containers.log("zoo1")
    assert records[-1]["level"] == "ERROR"
    assert records[-1]["message"].startswith("ZOO_TICK_TIME: ")
