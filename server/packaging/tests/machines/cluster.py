"""Runs the guide's procedures on the Kubernetes node, and inspects the pods of its namespace."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from disks import FILES
from guest import Guest

KUBECTL = "kubectl -n pinfold"
CTR = "ctr --namespace k8s.io"
PROCEDURE_PATIENCE = 300
"""The longest wait for a procedure, in seconds of the guest's clock."""


class Cluster:
    """The namespace `pinfold` of a guest that node.py has started."""

    def __init__(self, guest: Guest) -> None:
        self.guest = guest

    def follow(self, commands: str) -> str:
        """Returns the output of commands that must succeed. A failure shows the pods' logs."""
        script = f"timeout {PROCEDURE_PATIENCE} bash -e -o pipefail -c {shlex.quote(commands)}"
        result = self.guest.attempt(script)
        assert result.status == 0, f"{commands}\n{result.output}{result.errors}\n{self._state()}"
        return result.output.strip()

    def kubectl(self, arguments: str) -> str:
        return self.follow(f"{KUBECTL} {arguments}")

    def pods(self, app: str) -> dict[str, Any]:
        """Returns the pods with the label `app`, by name."""
        listing = json.loads(self.kubectl(f"get pods -l app={app} -o json"))
        return {pod["metadata"]["name"]: pod for pod in listing["items"]}

    def read(self, server: str, path: str) -> str:
        """Returns the data of a znode, as the server in the pod `server` has it."""
        return self.kubectl(f"exec {server} -- pinfold get {path}")

    def evict(self, pod: str) -> str:
        """Returns the API server's answer to a dry run of an eviction."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        self.guest.write("eviction.json", json.dumps(eviction))
        route = f"/api/v1/namespaces/pinfold/pods/{pod}/eviction?dryRun=All"
        result = self.guest.attempt(f"kubectl create --raw '{route}' -f eviction.json")
        return result.output + result.errors

    def bypass_dns_cache(self, pod: Any) -> None:
        """Sends a pod's lookups past the cache of files/node/Corefile, until it is replaced."""
        lookups = f"--source {pod['status']['podIP']} --protocol udp --dport 53"
        target = "--jump DNAT --to-destination :5353"
        self.follow(f"iptables --table nat --insert PREROUTING {lookups} {target}")

    @contextmanager
    def holding_lock(self, hosts: str) -> Iterator[None]:
        """Runs a pod that holds a lock. Fails unless it still holds it when the block ends."""
        manifest = (FILES / "holder.yaml").read_text()
        self.guest.write("holder.yaml", manifest.replace("value: HOSTS", f'value: "{hosts}"'))
        self.kubectl("create -f holder.yaml")
        try:
            self.guest.wait_for("pinfold ls /lock | grep -q .")
            held = self.guest.run("pinfold ls /lock")
            yield
            phase = self.kubectl("get pod holder -o jsonpath={.status.phase}")
            assert (phase, self.guest.run("pinfold ls /lock")) == ("Running", held), self._state()
        finally:
            self.kubectl("delete pod holder")

    def _state(self) -> str:
        script = f"{KUBECTL} get pods,pvc -o wide; tail -n 30 /var/log/pods/pinfold_*/*/*.log"
        return self.guest.attempt(f"{KUBECTL} events | tail -n 20; {script}").output


def container_id(pod: Any) -> str:
    """Returns containerd's ID of a pod's only container. A restart changes it."""
    [status] = pod["status"]["containerStatuses"]
    return str(status["containerID"]).removeprefix("containerd://")


def is_ready(pod: Any) -> bool:
    return all(status["ready"] for status in pod["status"]["containerStatuses"])
