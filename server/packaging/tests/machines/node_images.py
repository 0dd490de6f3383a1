"""Packs the images of the Kubernetes node on the host, because Docker takes minutes in a guest."""

from __future__ import annotations

import hashlib
import json
import shlex
import shutil
from pathlib import Path
from typing import Any

import base_images
from containers import PACKAGING, instruction, manifests, run

BUSYBOX = "usr/bin/busybox"
DEFAULT_PATH = "PATH=/usr/local/bin:/usr/bin:/bin"
PAUSE = "localhost/pause:latest"
"""The image of each pod's sandbox. files/node/containerd.toml names it."""


def build(system: Path, archives: Path, scratch: Path) -> None:
    """Writes an archive of each image to `archives`, from the files of the guests' `system`."""
    images = {
        image_of("StatefulSet", "pinfold"): fill_server,
        image_of("Deployment", "pinfold-worker"): fill_worker,
        image_of("Deployment", "pinfold-prometheus"): fill_prometheus,
        image_of("Pod", "pinfold-maintenance", "initContainers"): fill_busybox,
        PAUSE: fill_busybox,
    }
    for number, (name, fill) in enumerate(images.items()):
        root = scratch / f"image-{number}/root"
        root.mkdir(parents=True)
        settings = fill(root, system)
        pack(root, name, settings, archives / f"{number}.tar")


def image_of(kind: str, name: str, containers: str = "containers") -> str:
    spec = manifests()[kind, name]["spec"]
    pod = spec["template"]["spec"] if "template" in spec else spec
    return str(pod[containers][0]["image"])


def fill_server(root: Path, system: Path) -> dict[str, Any]:
    """Adds the package's program and its libraries, but no shell."""
    run("install", "-D", "-t", root / "usr/local/bin", system / base_images.PROGRAM)
    base_images.copy_files(root, system, base_images.libraries(system, [base_images.PROGRAM]))
    run("install", "-d", "-m", "1777", root / "tmp")
    run("install", "-d", "-m", "775", "-o", "10001", root / "data", root / "datalog")
    return settings_of(PACKAGING / "Dockerfile")


def fill_worker(root: Path, system: Path) -> dict[str, Any]:
    """Adds Python, the wheel and the App."""
    base_images.fill_python(root, system)
    [wheel] = system.glob("root/*.whl")
    shutil.copy(wheel, root / "tmp")
    run("chroot", root, "/usr/local/bin/pip", "install", "--no-index", f"/tmp/{wheel.name}")
    run("chroot", root, "/usr/local/bin/pip", "uninstall", "--yes", "pip")
    (root / "tmp" / wheel.name).unlink()
    # In a pod, a missing library would only show as a worker that never becomes ready.
    run("chroot", root, "/usr/local/bin/python", "-c", "import pinfold")

    with (root / "etc/passwd").open("a") as accounts:
        accounts.write("pinfold:x:10001:10001::/:/usr/sbin/nologin\n")
    run("install", "-D", "-m", "644", "-t", root / "app", system / "srv/shop/tasks.py")
    return settings_of(PACKAGING / "worker/Dockerfile")


def fill_prometheus(root: Path, system: Path) -> dict[str, Any]:
    """Adds the host's Prometheus and its libraries."""
    program = shutil.which("prometheus")
    assert program, "prometheus is not on the PATH"
    run("install", "-D", "-t", root / "bin", program)
    base_images.copy_files(root, Path("/"), base_images.libraries(Path("/"), [program]))
    return {"Entrypoint": ["/bin/prometheus"]}


def fill_busybox(root: Path, system: Path) -> dict[str, Any]:
    """Adds a static BusyBox, with a link for each of its commands."""
    run("install", "-D", "-t", root / "bin", system / BUSYBOX)
    run("chroot", root, "/bin/busybox", "--install", "/bin")
    return {"Env": [DEFAULT_PATH], "Cmd": ["sleep", "infinity"]}


def settings_of(dockerfile: Path) -> dict[str, Any]:
    """Returns the settings that the last stage of a Dockerfile gives to its image."""
    return {
        "User": instruction(dockerfile, "USER"),
        "WorkingDir": instruction(dockerfile, "WORKDIR"),
        "Env": shlex.split(instruction(dockerfile, "ENV")) or [DEFAULT_PATH],
        "Volumes": {path: {} for path in instruction(dockerfile, "VOLUME").split()},
        "Entrypoint": json.loads(instruction(dockerfile, "ENTRYPOINT")),
        "Cmd": json.loads(instruction(dockerfile, "CMD") or "[]"),
    }


def pack(root: Path, name: str, settings: dict[str, Any], archive: Path) -> None:
    """Writes an image of one layer in the format of `docker save`."""
    layer, config, manifest = (root.with_name(it) for it in ("layer", "config", "manifest.json"))
    run("tar", "--create", "--file", layer, "--directory", root, ".")

    digest = f"sha256:{hashlib.sha256(layer.read_bytes()).hexdigest()}"
    platform = {"os": "linux", "architecture": "amd64"}
    layers = {"type": "layers", "diff_ids": [digest]}
    config.write_text(json.dumps({**platform, "config": settings, "rootfs": layers}))
    entry = {"Config": config.name, "RepoTags": [name], "Layers": [layer.name]}
    manifest.write_text(json.dumps([entry]))

    files = (file.name for file in (layer, config, manifest))
    run("tar", "--create", "--file", archive, "--directory", root.parent, *files)
