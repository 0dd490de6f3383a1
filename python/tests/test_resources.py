"""Runs the leak check in ``resources.py`` with a small workload."""

from __future__ import annotations

import resource
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from conftest import Flavour, settle

import pinfold


@pytest.mark.extended
def test_client_does_not_leak_memory_threads_or_file_descriptors(hosts: str) -> None:
    script = Path(__file__).with_name("resources.py")
    command = [sys.executable, str(script), hosts, "0.002"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.count(" -> ") == 2 * 4 * 4


def test_work_of_an_item_does_not_poll_in_wait_lost(hosts: str) -> None:
    sleeps = []

    def work(_item: str, hold: pinfold.Hold) -> None:
        before = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
        assert not hold.wait_lost(3)
        sleeps.append(resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw - before)
        member.stop()

    with pinfold.Client(hosts) as client:
        member = pinfold.partitioner(client, "/shards", "a", ["x"])
        member.run(work)
    # Polling ten times a second would take at least 30.
    assert sleeps[0] < 20


def thread_names() -> set[str]:
    names = set()
    for thread in Path("/proc/self/task").iterdir():
        # A thread of an earlier test may be ending.
        with suppress(OSError):
            names.add((thread / "comm").read_text().strip())
    return names


async def test_holds_need_no_thread_to_watch_them(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client:
        tasks = module.TaskQueue(client, "/queue")
        await settle(tasks.submit(b""))
        claim = await settle(tasks.claim("worker"))
        await settle(claim.progress(b"half"))
        holds = [
            await settle(module.Lock(client, "/lock").acquire()),
            await settle(module.LeaderElection(client, "/election").campaign()),
            await settle(module.Group(client, "/group").join("a")),
            await settle(module.partitioner(client, "/shards", "a", ["x"])),
            await settle(module.persistent_node(client, "/node")),
        ]

        names = thread_names()
        assert "pinfold-io" in names
        assert "pinfold-watch" not in names, holds
