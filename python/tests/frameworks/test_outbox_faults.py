"""Tests that each committed order has one job and no other has any, whichever process dies.

The producers and relays are `outbox_orders.py` and `outbox_orders.mjs`, on PostgreSQL. For the full
size, set `PINFOLD_TRANSACTIONS=10000` and `PINFOLD_OUTAGE_SECONDS=60`.
"""

from __future__ import annotations

import itertools
import os
import re
import shutil
import socket
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psycopg
import pytest
from databases import Postgres

import pinfold

TRANSACTIONS = int(os.environ.get("PINFOLD_TRANSACTIONS", "400"))
OUTAGE_SECONDS = float(os.environ.get("PINFOLD_OUTAGE_SECONDS", "3"))
pytestmark = pytest.mark.timeout(300 + TRANSACTIONS / 10 + OUTAGE_SECONDS)

HERE = Path(__file__).parent
NODE_PACKAGE = HERE.parents[2] / "node"
PINFOLD = Path(sys.executable).with_name("pinfold")
PROGRAMS = {"python": (sys.executable, "outbox_orders.py"), "node": ("node", "outbox_orders.mjs")}
TRANSACTION_STEPS = ["after ordering", "after submitting", "after committing"]
RELAY_STEPS = ["after reading", "while storing", "before deleting", "after deleting"]


class Process:
    """A program whose output goes to a file."""

    def __init__(self, log: Path, command: list[Any], variables: dict[str, str]) -> None:
        self._log = log
        with log.open("w") as output:
            self.popen = subprocess.Popen(
                command, cwd=log.parent, env=os.environ | variables, stdout=output, stderr=output
            )

    def find(self, pattern: str) -> list[Any]:
        return re.findall(pattern, self._log.read_text())

    def wait_for(self, pattern: str, count: int = 1) -> list[Any]:
        while True:
            has_ended = self.popen.poll() is not None
            if len(found := self.find(pattern)) >= count:
                return found
            assert not has_ended, self._log.read_text()[-5000:]
            time.sleep(0.005)

    def kill(self) -> None:
        self.popen.kill()
        self.popen.wait()


class Shop:
    """A Pinfold server, the tables, and the processes that use them."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack, self._logs = directory, stack, itertools.count()
        (modules := directory / "node_modules").mkdir()
        (modules / "pinfold").symlink_to(NODE_PACKAGE)
        (modules / "pg").symlink_to(Path(os.environ["NODE_PATH"]) / "pg")
        for _, source in PROGRAMS.values():
            shutil.copy(HERE / source, directory)
        unused = stack.enter_context(socket.socket())
        unused.bind(("127.0.0.1", 0))
        self._nowhere = f"127.0.0.1:{unused.getsockname()[1]}"
        self._address = "127.0.0.1:0"
        self.start_server()
        self.app = pinfold.App(f"/{directory.name}", self._address)
        stack.callback(self.app.close)
        self.outbox = self.app.outbox(psycopg.connect)
        self.outbox.create_table()
        with psycopg.connect() as connection:
            connection.execute("DROP TABLE IF EXISTS outbox_orders")
            connection.execute("CREATE TABLE outbox_orders (name TEXT PRIMARY KEY)")
        self._workers = [self._program(language, "worker") for language in PROGRAMS]
        self._producers: dict[str, list[Process]] = defaultdict(list)

    def _start(self, command: list[Any], variables: dict[str, str]) -> Process:
        process = Process(self._directory / f"{next(self._logs)}.log", command, variables)
        self._stack.callback(process.kill)
        return process

    def _program(self, language: str, role: str, *arguments: str, **variables: str) -> Process:
        interpreter, source = PROGRAMS[language]
        command: list[Any] = [interpreter, source, *arguments]
        if role == "supervisor":
            command, role = [PINFOLD, "work", source, "--processes", "1"], "relay"
        known = {"ROLE": role, "QUEUE": self.app.root, "PINFOLD_HOSTS": self._address}
        return self._start(command, known | variables)

    def start_server(self) -> None:
        command = [PINFOLD, "serve", "--listen", self._address, "-DminSessionTimeout=2000"]
        self.server = self._start(command, {})
        self._address = self.server.wait_for(r"serving on (\S+)")[0]

    def start_relay(self, language: str, *, is_supervised: bool, kill_at: str = "") -> Process:
        return self._program(language, "supervisor" if is_supervised else "relay", KILL_AT=kill_at)

    def start_producer(self, language: str, kill_at: str = "", after: int = 0) -> Process:
        """Starts a producer. If it is to die in a transaction, it cannot reach the server."""
        first = self.count_transactions(language)
        hosts = self._nowhere if kill_at in TRANSACTION_STEPS else self._address
        fate = {"KILL_AT": kill_at, "KILL_FROM": str(first + after), "PINFOLD_HOSTS": hosts}
        self._producers[language].append(self._program(language, "producer", str(first), **fate))
        return self._producers[language][-1]

    def count_transactions(self, language: str) -> int:
        return sum(len(each.find(r"began \d+")) for each in self._producers[language])

    def check_jobs(self) -> int:
        """Waits for all jobs, compares them with the orders, and returns the number of those."""
        while self.outbox.stats().rows:
            time.sleep(0.05)
        while (counts := self.app.counts()).waiting or counts.running or counts.delayed:
            time.sleep(0.05)
        assert (self.outbox.stats().failed, counts.failed) == (0, 0)
        with psycopg.connect() as connection:
            orders = [name for (name,) in connection.execute("SELECT name FROM outbox_orders")]
        jobs = {run for each in self._workers for run in each.find(r"ran (\S+) (t-\d+)")}
        assert Counter(order for order, _ in jobs) == Counter(orders)
        assert orders
        return len(orders)


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    with ExitStack() as stack:
        yield Shop(tmp_path, stack)
    # The other tests relay this table to temporary servers.
    with psycopg.connect() as connection:
        connection.execute("DELETE FROM pinfold_outbox WHERE queue = ''")


@pytest.mark.parametrize(("writer", "reader"), list(itertools.permutations(PROGRAMS)))
def test_each_language_relays_the_rows_of_the_other(shop: Shop, writer: str, reader: str) -> None:
    shop.start_producer(writer, "after committing", after=19).wait_for("killed")
    assert shop.outbox.stats().rows == 18
    shop.start_relay(reader, is_supervised=True)
    assert shop.check_jobs() == 18


def test_each_committed_order_has_one_job(shop: Shop, postgres: Postgres) -> None:
    def restart_server() -> None:
        shop.server.kill()
        shop.start_server()

    # Eight rounds reach each step in each language, and sixteen do so with each kind of relay.
    rounds = max(8, TRANSACTIONS // 250)
    share = -(-TRANSACTIONS // rounds // 2)
    faults: dict[int, Callable[[], None]] = {
        2: lambda: postgres.restart("immediate"),
        5: restart_server,
    }
    for number in range(rounds):
        one, other = list(PROGRAMS)[:: 1 if number % 2 else -1]
        step = number // 2
        relay_step, transaction_step = RELAY_STEPS[step % 4], TRANSACTION_STEPS[step % 3]
        is_supervised = (step + number // 8) % 2 == 0
        relay = shop.start_relay(one, is_supervised=is_supervised, kill_at=relay_step)
        producers = [
            # Only a producer in Python relays its own rows.
            shop.start_producer(one, relay_step if one == "python" else transaction_step, share),
            shop.start_producer(other, transaction_step, share),
        ]
        if fault := faults.get(number % 8):
            producers[0].wait_for("succeeded", share // 4)
            fault()
        for process in (relay, *producers):
            process.wait_for("killed")
            process.kill()
    for language in PROGRAMS:
        shop.start_relay(language, is_supervised=False)
    orders, counts = shop.check_jobs(), {it: shop.count_transactions(it) for it in PROGRAMS}
    print(f"transactions: {counts}, kills: {3 * rounds}, orders with exactly one job: {orders}")
    assert 0.8 * TRANSACTIONS < orders < sum(counts.values())


def test_requests_succeed_while_pinfold_is_down(shop: Shop) -> None:
    shop.start_relay("python", is_supervised=True)
    producers = [shop.start_producer(language) for language in PROGRAMS]
    for producer in producers:
        producer.wait_for("succeeded", 10)
    shop.server.kill()
    before = [len(producer.find("succeeded")) for producer in producers]
    time.sleep(OUTAGE_SECONDS)
    for producer, count in zip(producers, before, strict=True):
        producer.wait_for("succeeded", count + 20)
    backlog = shop.outbox.stats().rows
    shop.start_server()
    seconds = []
    for producer in producers:
        assert producer.popen.poll() is None
        producer.kill()
        assert producer.find("failed .*") == []
        seconds += map(float, producer.find(r"succeeded (\S+)\n"))
    orders, slowest = shop.check_jobs(), max(seconds)
    print(f"requests: {len(seconds)}, slowest: {slowest:.3f} s, backlog: {backlog}, jobs: {orders}")
    assert backlog >= 30
