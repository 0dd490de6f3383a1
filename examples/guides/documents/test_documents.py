"""Runs the shard servers and the query programs of both languages together.

`cargo x test guides -- documents` installs better-sqlite3, and names its folder in BETTER_SQLITE3.
"""

import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import pinfold

HERE = Path(__file__).parent
SERVERS = ["server.py", "server.mjs"]
QUERIES = ["query.py", "query.mjs"]
PATIENCE_SECONDS = 120


class Service:
    """The programs of one deployment, which run in `directory`."""

    def __init__(self, directory: Path, address: str, client: pinfold.Client) -> None:
        self.directory = directory
        self.variables = os.environ | {"PINFOLD_HOSTS": address}
        self.servers: dict[str, subprocess.Popen[bytes]] = {}
        self.shares: Counter[str] = Counter()
        pinfold.watch_owners(client, "/documents/shards", self.follow)

    def follow(self, owners: dict[str, pinfold.Owner]) -> None:
        self.shares = Counter(owner.id for owner in owners.values())

    def spawn(self, program: str, *arguments: str) -> subprocess.Popen[bytes]:
        command = [sys.executable if program.endswith(".py") else "node", program, *arguments]
        return subprocess.Popen(
            command, cwd=self.directory, env=self.variables, stdout=subprocess.PIPE
        )

    def start(self, program: str) -> None:
        self.servers[program] = self.spawn(program, program)

    def query(self, program: str, *arguments: str) -> str:
        process = self.spawn(program, *arguments)
        output, _ = process.communicate(timeout=PATIENCE_SECONDS)
        assert process.returncode == 0
        return output.decode().strip()

    def wait_until_shared(self, programs: list[str]) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while self.shares != dict.fromkeys(programs, 8 // len(programs)):
            assert time.monotonic() < deadline, self.shares
            time.sleep(0.05)


@pytest.fixture
def service(tmp_path: Path) -> Iterator[Service]:
    for program in SERVERS + QUERIES:
        shutil.copy(HERE / program, tmp_path)
    modules = tmp_path / "node_modules"
    modules.mkdir()
    (modules / "pinfold").symlink_to(Path(pinfold.__file__).parents[3])
    (modules / "better-sqlite3").symlink_to(os.environ["BETTER_SQLITE3"])
    with (
        pinfold.Server(properties={"maxSessionTimeout": "4000"}) as server,
        pinfold.Client(server.address, renew_session=True) as client,
    ):
        service = Service(tmp_path, server.address, client)
        yield service
        for process in service.servers.values():
            process.kill()
            process.communicate()


def test_documents_follow_their_shards(service: Service) -> None:
    for program in SERVERS:
        service.start(program)
    service.wait_until_shared(SERVERS)
    assert [service.query(program, "absent") for program in QUERIES] == ["None", "null"]

    for leaving, staying in (SERVERS, SERVERS[::-1]):
        for program in QUERIES:
            assert service.query(program, f"é/{program}", leaving) == leaving
        service.servers[leaving].terminate()
        service.servers[leaving].communicate(timeout=PATIENCE_SECONDS)
        assert service.servers[leaving].returncode == 0
        service.wait_until_shared([staying])
        for program, writer in zip(QUERIES, QUERIES[::-1], strict=True):
            assert service.query(program, f"é/{writer}") == leaving
        service.start(leaving)
        service.wait_until_shared(SERVERS)


@pytest.mark.parametrize("frozen", SERVERS)
def test_job_moves_on_from_a_frozen_owner(service: Service, frozen: str) -> None:
    service.start(frozen)
    assert service.query("query.py", "key", "old") == "old"
    service.servers[frozen].send_signal(signal.SIGSTOP)
    service.start(next(program for program in SERVERS if program != frozen))
    assert service.query("query.mjs", "key", "new") == "new"

    service.servers[frozen].send_signal(signal.SIGCONT)
    service.wait_until_shared(SERVERS)
    assert service.query("query.py", "key") == "new"


@pytest.mark.parametrize("program", SERVERS)
def test_database_rejects_the_write_of_an_older_owner(service: Service, program: str) -> None:
    service.start(program)
    assert service.query("query.py", "key", "old") == "old"
    with closing(sqlite3.connect(service.directory / "s4.db")) as database, database:
        database.execute("UPDATE fence SET token = token + 1")

    app = pinfold.App("/documents/jobs", service.variables["PINFOLD_HOSTS"])
    job = app.remote("store", needs=["s4"], max_attempts=1).submit("s4", "key", "new")
    with closing(app), pytest.raises(pinfold.Error, match="s4 has a newer owner"):
        job.result(PATIENCE_SECONDS)
    assert service.query("query.py", "key") == "old"
