"""Runs a worker whose cgroup is replaced by files that the test controls."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

from containers import Containers, run, wait_until

import pinfold

MIB = 1 << 20
APPLICATION = """
import pathlib, signal, pinfold
app = pinfold.App("/shop")

@app.task
def hold(size: int) -> None:
    data = b"x" * size
    pathlib.Path("started").touch()
    signal.pause()
"""


def describe(cgroup: Path, limit: int, shared: int) -> None:
    """Writes the files of both versions of cgroups."""
    stat = f"shmem {shared}\ntotal_shmem {shared}\n"
    files = {"memory.stat": stat, "memory.max": limit, "memory.limit_in_bytes": limit}
    for name, value in files.items():
        (cgroup / "new").write_text(str(value))
        (cgroup / "new").replace(cgroup / name)


def test_worker_follows_the_limit_and_counts_shared_memory(containers: Containers) -> None:
    directory, cgroup = containers.directory, containers.directory / "cgroup"
    cgroup.mkdir()
    mounts = Path("/proc/self/mountinfo").read_text()
    for mount in re.findall(r"^(?:\S+ ){4}(\S+) .* - cgroup2? ", mounts, re.MULTILINE):
        run("mount", "--bind", cgroup, mount)
        containers.callback(run, "umount", "--lazy", mount)
    containers.start_server("zoo1", {})
    (directory / "tasks.py").write_text(APPLICATION)
    command = ["pinfold", "work", "tasks:app", "--processes=1", "--hosts=zoo1:2181"]
    variables = os.environ | {"PINFOLD_PYTHON": sys.executable}
    containers.start("worker", command, env=variables, cwd=directory)
    app = pinfold.App("/shop", "zoo1:2181")
    containers.callback(app.close)
    hold = app.remote("hold", max_attempts=1)

    hold.submit(0)
    wait_until((directory / "started").exists)
    describe(cgroup, limit=400 * MIB, shared=380 * MIB)
    wait_until(lambda: "container's memory limit of 400 MiB" in containers.log("worker"))

    # The default of --memory-limit is now 320 MiB, which is below the container's 90%.
    describe(cgroup, limit=400 * MIB, shared=0)
    hold.submit(322 * MIB)
    wait_until(lambda: "--memory-limit of 320 MiB" in containers.log("worker"))
