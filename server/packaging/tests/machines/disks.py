"""Prepares the guests' disks: a Debian system with the packages, the files to test and an App."""

from __future__ import annotations

import shutil
from pathlib import Path

import base_images
from containers import PACKAGING, ROOT, run
from guest import Disks
from packages import Packages

FILES = Path(__file__).with_name("files")
PREVIOUS_PACKAGE = "/root/previous.deb"
SOURCES = [".cargo", "bindings", "core", "dev", "examples", "python", "server"]
OPTIONAL_UNITS = ["containerd.service", "docker.service", "docker.socket", "etcd.service"]
UNUSED_UNITS = [
    *("getty.target", "timers.target", "ldconfig.service", "modprobe@.service"),
    *("systemd-binfmt.service", "systemd-logind.service", "dev-hugepages.mount"),
    *("sys-kernel-debug.mount", "sys-kernel-tracing.mount"),
]


def install(debian: Path, packages: Packages, directory: Path) -> Path:
    """Returns the guests' system, which it creates in `directory` from the one in `debian`."""
    system = directory / "system"
    run("cp", "--archive", debian, system)
    configure(system)
    add_checkout(system / "root/pinfold", packages)
    add_application(system, packages.wheel)
    base_images.build(system, packages, directory)
    shutil.copy(packages.previous, system / PREVIOUS_PACKAGE.removeprefix("/"))
    return system


def create(system: Path) -> Disks:
    """Creates the disks next to the guests' `system`."""
    [kernel] = system.glob("boot/vmlinuz-*")
    directory = system.parent
    disks = Disks(kernel, system=directory / "system.img", data=directory / "data.img")
    run("mke2fs", "-t", "ext4", "-d", system, disks.system, "6G")
    run("mke2fs", "-t", "ext4", "-L", "pinfold", disks.data, "1G")
    return disks


def configure(system: Path) -> None:
    """Installs the agent, and keeps the services that a test does not need from starting."""
    shutil.copy(FILES / "agent.sh", system / "usr/local/bin")
    shutil.copy(FILES / "agent.service", system / "etc/systemd/system")

    (system / "etc/hostname").write_text("guest\n")
    (system / "etc/hosts").write_text("127.0.0.1 localhost guest\n")
    (system / "etc/resolv.conf").write_text("")
    run("chroot", system, "systemd-machine-id-setup")

    run("chroot", system, "systemctl", "disable", *OPTIONAL_UNITS)
    run("chroot", system, "systemctl", "mask", *UNUSED_UNITS)


def add_checkout(checkout: Path, packages: Packages) -> None:
    """Copies server/packaging, the Debian package and the top levels of the sources.

    The Dockerfiles need every path that they copy, but their stand-in compiler reads no source.
    """
    levels = [f"{name}/{pattern}" for name in SOURCES for pattern in ("*", "*/Cargo.toml")]
    for pattern in ["Cargo.*", "LICENSE", "server/src/lib.rs", *levels]:
        for file in filter(Path.is_file, ROOT.glob(pattern)):
            run("install", "-D", "-m", "644", file, checkout / file.relative_to(ROOT))

    ignored = shutil.ignore_patterns("tests")
    shutil.copytree(PACKAGING, checkout / "server/packaging", ignore=ignored)
    run("install", "-D", "-m", "644", FILES / "tasks.py", checkout / "examples/app/tasks.py")
    run("install", "-D", "-m", "644", "-t", checkout / "target/packages", packages.debian)


def add_application(system: Path, wheel: Path) -> None:
    """Installs the App where the workers' unit expects it."""
    shutil.copy(wheel, system / "root")
    run("chroot", system, "/usr/bin/python3", "-m", "venv", "/srv/shop/venv")
    run("chroot", system, "/srv/shop/venv/bin/pip", "install", "--no-index", f"/root/{wheel.name}")
    shutil.copy(FILES / "tasks.py", system / "srv/shop")
