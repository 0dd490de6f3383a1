"""Runs the services of a Compose file without a container engine.

Each service gets a network namespace, so it has its own host name and ports, and a small disk. The
tests must run in namespaces of their own, which `cargo x test operations` creates.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

import yaml

PACKAGING = Path(__file__).resolve().parents[1]
ROOT = PACKAGING.parents[1]
HOSTS = ("zoo1", "zoo2", "zoo3", "worker")
SERVERS = HOSTS[:3]
CONNECT_STRING = ",".join(f"{host}:2181" for host in SERVERS)
PATIENCE = 90.0
"""The longest wait for an event in seconds. Only a failing test waits that long."""

T = TypeVar("T")


def run(*command: str | Path, text: str | None = None) -> str:
    """Returns the output of a command that must succeed. `text` is its input."""
    result = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{command}:\n{result.stdout}{result.stderr}"
    return result.stdout


def fetch(url: str, **headers: str) -> str:
    """Returns the body of a response, or an empty string if the request fails."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(urllib.request.Request(url, headers=headers), timeout=10) as response:
            return str(response.read().decode())
    except (urllib.error.URLError, OSError):
        return ""


def wait_until(observe: Callable[[], T], is_expected: Callable[[T], object] = bool) -> T:
    """Polls `observe` until its value is as expected, and returns that value."""
    deadline = time.monotonic() + PATIENCE
    while not is_expected(value := observe()):
        assert time.monotonic() < deadline, f"still {value}"
        time.sleep(0.1)
    return value


def services(file: Path) -> dict[str, Any]:
    """Returns the services of a Compose file, as Compose validates and resolves them."""
    config = run("docker-compose", "--file", file, "config", "--format", "json")
    return dict(json.loads(config)["services"])


def manifests() -> dict[tuple[str, str], Any]:
    """Returns the objects of all Kubernetes manifests, by kind and name."""
    candidates = [*PACKAGING.glob("*.yaml"), *PACKAGING.glob("worker/*.yaml")]
    files = [file for file in candidates if file.name != "compose.yaml"]
    objects = [it for file in files for it in yaml.safe_load_all(file.read_text())]
    return {(it["kind"], it["metadata"]["name"]): it for it in objects}


def instruction(dockerfile: Path, name: str) -> str:
    """Returns the arguments of an instruction in the last stage of a Dockerfile."""
    lines = dockerfile.read_text().rpartition("\nFROM ")[2].splitlines()
    return " ".join(line.partition(" ")[2] for line in lines if line.startswith(f"{name} "))


def create_network(directory: Path) -> None:
    """Creates the hosts, and a bridge through which this process reaches them by name."""
    assert os.getpid() == 1, "run these tests with `cargo x test operations`"
    run("mount", "-t", "tmpfs", "none", "/run")
    # Each host also has the name of a StatefulSet's pod.
    names = [f"10.0.0.{n + 1} {host} pinfold-{n}.pinfold-servers" for n, host in enumerate(HOSTS)]
    (directory / "hosts").write_text("\n".join(["127.0.0.1 localhost", *names, ""]))
    run("mount", "--bind", directory / "hosts", "/etc/hosts")
    bridge = "link add bridge up type bridge\naddress add 10.0.0.100/24 dev bridge\n"
    run("ip", "-batch", "-", text=f"link set lo up\n{bridge}")
    for number, host in enumerate(HOSTS, 1):
        cable = f"link add {host} up master bridge type veth peer name eth0 netns {host}\n"
        run("ip", "-batch", "-", text=f"netns add {host}\n{cable}")
        inside = f"link set lo up\naddress add 10.0.0.{number}/24 dev eth0\nlink set eth0 up\n"
        run("nsenter", f"--net=/run/netns/{host}", "ip", "-batch", "-", text=inside)


class Containers(ExitStack):
    """Starts processes as containers would, and kills them on exit."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory

    def start(self, name: str, command: list[Any], **options: Any) -> subprocess.Popen[bytes]:
        """Starts a process, on the host `name` if there is one."""
        enter = ["nsenter", f"--net=/run/netns/{name}"] if name in HOSTS else []
        with (self.directory / f"{name}.log").open("ab") as log:
            process = subprocess.Popen([*enter, *command], stderr=log, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def start_server(self, host: str, environment: dict[str, str]) -> subprocess.Popen[bytes]:
        """Runs the image's command with its variables. Their paths lead to the host's disk."""
        dockerfile, disk = PACKAGING / "Dockerfile", self.directory / host
        if not disk.exists():
            disk.mkdir()
            run("mount", "-t", "tmpfs", "-o", "size=128m", "none", disk)
        words = [json.loads(instruction(dockerfile, it) or "[]") for it in ("ENTRYPOINT", "CMD")]
        variables = self.environment(host, environment)
        return self.start(host, words[0] + words[1], env=variables, stdout=subprocess.DEVNULL)

    def environment(self, host: str, variables: dict[str, str]) -> dict[str, str]:
        """Returns the environment of a container of the image, with `variables` added."""
        words = shlex.split(instruction(PACKAGING / "Dockerfile", "ENV"))
        pairs = (word.split("=") for word in words)
        image = {name: f"{self.directory / host}{path}" for name, path in pairs}
        return image | variables | {"PATH": os.environ["PATH"]}

    def log(self, name: str) -> str:
        """Returns what the processes called `name` have written to standard error."""
        return (self.directory / f"{name}.log").read_text()
