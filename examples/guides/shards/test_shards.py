"""Runs the masters and workers of all three languages together, and makes them fail.

`cargo x test guides -- shards` compiles the C programs, and names them in C_MASTER and C_WORKER.
"""

import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

import pinfold

LANGUAGES = ["c", "node", "python"]
MODE = "/index/mode"
PATHS = [f"/index/shards/{shard}" for shard in range(6)]
STEP = re.compile(r"(\w+) works on shard (\d) with token (\d+) in (\w+) mode\n")
OUTAGE = (pinfold.ConnectionLossError, pinfold.SessionExpiredError, pinfold.NotConnectedError)
PATIENCE_SECONDS = 120


class Fleet:
    """The example's processes, which all append their output to one log."""

    def __init__(self, log: Path) -> None:
        self.log = log
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, server: pinfold.Server, role: str, language: str) -> int:
        """Starts a process and returns its ID. A worker is named after its language."""
        command = {
            "c": [os.environ[f"C_{role.upper()}"]],
            "node": ["node", f"{role}.mjs"],
            "python": [sys.executable, f"{role}.py"],
        }[language]
        # Without a buffer, Python would write a line and its newline separately.
        variables = os.environ | {"PINFOLD_HOSTS": server.address, "PYTHONUNBUFFERED": ""}
        with self.log.open("a") as log:
            process = subprocess.Popen(
                [*command, language], cwd=Path(__file__).parent, env=variables, stdout=log
            )
        self.processes[process.pid] = process
        return process.pid

    def stop(self, pid: int, number: int = signal.SIGKILL) -> int:
        self.processes[pid].send_signal(number)
        status = self.processes[pid].wait(PATIENCE_SECONDS)
        del self.processes[pid]
        return status

    def wait_until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            for process in self.processes.values():
                assert process.poll() is None, f"{process.args!r} has exited"
            with suppress(pinfold.NoNodeError, *OUTAGE):
                if condition():
                    return
            assert time.monotonic() < deadline, self.log.read_text()[-3000:]
            time.sleep(0.1)

    def wait_for_line(self, line: str) -> None:
        self.wait_until(lambda: line in self.log.read_text().splitlines())

    def wait_until_served(self, client: pinfold.Client, names: list[str], mode: str) -> None:
        """Waits until these workers share the shards, and only its owner works on each."""
        start = len(self.log.read_text())

        def is_served() -> bool:
            workers = pinfold.Group(client, "/index/workers").members()
            if [worker.id for worker in workers] != names:
                return False
            steps = STEP.findall(self.log.read_text(), start)
            for shard, path in enumerate(PATHS):
                data, stat = client.get(path)
                owner = workers[shard % len(workers)]
                expected = (owner.id, str(shard), str(stat.mzxid), mode)
                latest = [step for step in steps if step[1] == str(shard)][-2:]
                if data != b"%d" % owner.token or latest != [expected, expected]:
                    return False
            return True

        self.wait_until(is_served)


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    fleet = Fleet(tmp_path / "log")
    yield fleet
    for pid in list(fleet.processes):
        fleet.stop(pid)


def check_fencing(log: str) -> None:
    """Checks that a former owner has finished at most the step in which it was frozen."""
    highest: dict[str, int] = {}
    late: Counter[str] = Counter()
    for _, shard, token, _ in STEP.findall(log):
        highest[shard] = max(highest.get(shard, 0), int(token))
        late[token] += int(token) < highest[shard]
    assert max(late.values()) <= 1, late


def test_each_shard_has_one_live_worker_after_each_failure(fleet: Fleet) -> None:
    with (
        pinfold.Server(properties={"maxSessionTimeout": "5000"}) as server,
        pinfold.Client(server.address, renew_session=True) as client,
    ):
        masters = {fleet.start(server, "master", language): language for language in LANGUAGES}
        workers = {language: fleet.start(server, "worker", language) for language in LANGUAGES}
        fleet.wait_until(lambda: len(client.get_children("/index/master").names) == len(masters))
        fleet.wait_until_served(client, LANGUAGES, "normal")

        # The outage lasts until the sessions have expired and their successors cannot connect.
        server.crash()
        for name in workers:
            fleet.wait_for_line(f"{name} joins again after NOT_CONNECTED")
        server.restart()
        fleet.wait_until_served(client, LANGUAGES, "normal")
        fleet.wait_until(lambda: client.exists(MODE) or client.create(MODE, b"fast"))

        for name, worker in workers.items():
            # The restarted master is the last candidate, so each language leads in turn.
            leader = int(re.findall(r"process (\d+) leads", fleet.log.read_text())[-1])
            fleet.stop(leader)
            masters[fleet.start(server, "master", masters[leader])] = masters[leader]
            fleet.wait_until_served(client, LANGUAGES, "fast")

            os.kill(worker, signal.SIGSTOP)
            fleet.wait_until_served(client, [other for other in workers if other != name], "fast")
            os.kill(worker, signal.SIGCONT)
            fleet.wait_until_served(client, LANGUAGES, "fast")

        for name, worker in workers.items():
            fleet.stop(worker)
            fleet.start(server, "worker", name)
        fleet.wait_until_served(client, LANGUAGES, "fast")

    check_fencing(fleet.log.read_text())


@pytest.mark.parametrize("language", LANGUAGES)
def test_next_master_moves_only_a_released_shard(
    fleet: Fleet, pinfold_server: pinfold.Server, pinfold_client: pinfold.Client, language: str
) -> None:
    def wait_for_shards(expected: list[bytes]) -> None:
        fleet.wait_until(lambda: [pinfold_client.get(path).data for path in PATHS] == expected)

    group = pinfold.Group(pinfold_client, "/index/workers")
    master = fleet.start(pinfold_server, "master", language)
    with group.join("first") as first:
        kept, revoked = b"%d" % first.token, b"%d revoked" % first.token
        wait_for_shards([kept] * 6)

        with group.join("second") as second:
            wait_for_shards([kept, revoked] * 3)
            assert fleet.stop(master, signal.SIGTERM) == 0

            fleet.start(pinfold_server, "master", language)
            pinfold_client.set(PATHS[5], b"")
            wait_for_shards([kept, revoked, kept, revoked, kept, b"%d" % second.token])


@pytest.mark.parametrize("language", LANGUAGES)
def test_deleted_shard_is_served_again(
    fleet: Fleet, pinfold_server: pinfold.Server, pinfold_client: pinfold.Client, language: str
) -> None:
    fleet.start(pinfold_server, "master", language)
    fleet.start(pinfold_server, "worker", language)
    fleet.wait_until_served(pinfold_client, [language], "normal")

    pinfold_client.delete(PATHS[5])
    fleet.wait_until_served(pinfold_client, [language], "normal")


@pytest.mark.parametrize("language", LANGUAGES)
def test_worker_leaves_at_sigterm(
    fleet: Fleet, pinfold_server: pinfold.Server, pinfold_client: pinfold.Client, language: str
) -> None:
    fleet.start(pinfold_server, "master", language)
    worker = fleet.start(pinfold_server, "worker", language)
    fleet.wait_until_served(pinfold_client, [language], "normal")

    assert fleet.stop(worker, signal.SIGTERM) == 0
    assert pinfold.Group(pinfold_client, "/index/workers").members() == []
