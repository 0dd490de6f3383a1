"""Boots a guest that is a Kubernetes cluster of one node."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import node_images
import yaml
from containers import run
from disks import FILES
from guest import Disks, Guest, Machine, boot

PROGRAMS = [
    *("kube-apiserver", "kube-controller-manager", "kube-scheduler"),
    *("kubelet", "kube-proxy", "kubectl", "coredns"),
]
MOUNT_POINT = "/opt/node"
MACHINE = Machine(memory_mib=5120, skips_idle_time=True)
"""It has room for the manifests' memory requests, and hurries through their `preStop` sleeps."""
VOLUMES = 16
"""More than all tests claim together. No volume is used twice."""


@contextmanager
def start(system: Path, disks: Disks, console: Path) -> Iterator[Guest]:
    """Yields a guest whose node is ready and has all images. `system` has the files of `disks`."""
    with TemporaryDirectory() as directory:
        disks = replace(disks, data=create_disk(system, Path(directory)))
        with boot(disks, console, MACHINE) as guest:
            guest.wait_for(f"mount --mkdir LABEL=node {MOUNT_POINT}")
            guest.run(f"{MOUNT_POINT}/start.sh")
            yield guest


def create_disk(system: Path, directory: Path) -> Path:
    """Returns a disk with the cluster's programs, settings, images and volumes."""
    root, disk = directory / "root", directory / "node.img"
    shutil.copytree(FILES / "node", root)
    for name in PROGRAMS:
        program = shutil.which(name)
        assert program, f"{name} is not on the PATH"
        run("install", "-D", "-t", root / "bin", program)

    (root / "images").mkdir()
    node_images.build(system, root / "images", directory)

    volumes = [create_volume(root, f"volume-{number}") for number in range(VOLUMES)]
    (root / "volumes.yaml").write_text(yaml.safe_dump_all(volumes))

    run("mke2fs", "-t", "ext4", "-L", "node", "-d", root, disk, "4G")
    return disk


def create_volume(root: Path, name: str) -> dict[str, Any]:
    """Creates a directory that looks like a new ext4 disk, and returns its PersistentVolume."""
    (root / name / "lost+found").mkdir(mode=0o700, parents=True)
    on_this_node = {"key": "kubernetes.io/hostname", "operator": "Exists"}
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Ti"},
        # The kubelet applies a pod's fsGroup to a local volume, but not to a hostPath.
        "local": {"path": f"{MOUNT_POINT}/{name}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_this_node]}]}},
    }
    metadata = {"name": name}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
