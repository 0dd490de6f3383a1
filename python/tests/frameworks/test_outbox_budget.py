"""Tests that a busy outbox keeps its receipts within their budget, and repeats no row.

For the full size, set `PINFOLD_OUTBOX_ROWS=1000000`, which uses the default budget.
"""

from __future__ import annotations

import os
import random
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import psycopg
import pytest

import pinfold

ROWS = int(os.environ.get("PINFOLD_OUTBOX_ROWS", "10000"))
MAX_RECEIPTS, CHUNK, ROWS_PER_SECOND = min(ROWS // 5, 200_000), 1_000, 100
pytestmark = pytest.mark.timeout(300 + ROWS / 200)

APPLICATION = f"""
import os, pinfold, psycopg
app = pinfold.App("/budget", max_receipts={MAX_RECEIPTS}, session_timeout_ms=4000)
outbox = app.outbox(psycopg.connect, table="budget")
log = os.open("jobs.log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

@app.task
async def note(row: int) -> None:
    os.write(log, f"{{row}} {{pinfold.current_task().id}}\\n".encode())
"""
INSERT = """
INSERT INTO budget (id, queue, task, payload, options, max_waiting, size, created_ms)
SELECT to_hex(1800000000 + n / %s) || left(md5(n::text), 24), '/budget', 'note',
    '{"args": [' || n || ']}', '{"keep_result_ms": 1, "max_attempts": 99}', 0, 60, 0
FROM generate_series(%s::int, %s::int) n
"""


def data_bytes(address: str) -> int:
    host, port = address.split(":")
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(b"mntr")
        return int(dict(it.split("\t") for it in connection.makefile())["zk_data_bytes"])


def test_receipts_level_off_while_relays_are_killed_and_frozen(tmp_path: Path) -> None:
    (tmp_path / "budget.py").write_text(APPLICATION)
    properties, sizes = {"4lw.commands.whitelist": "mntr"}, []
    with (
        pinfold.Server(data_dir=tmp_path / "data", properties=properties) as server,
        psycopg.connect(autocommit=True) as database,
    ):
        app = pinfold.App("/budget", server.address)
        app.outbox(psycopg.connect, table="budget").create_table()

        def start() -> subprocess.Popen[bytes]:
            command = [Path(sys.executable).with_name("pinfold"), "work", "budget:app", "-p", "1"]
            options = ["-c", "64", "--hosts", server.address]
            return subprocess.Popen([*command, *options], cwd=tmp_path, stderr=subprocess.DEVNULL)

        def is_busy(backlog: int) -> bool:
            [(rows,)] = database.execute("SELECT count(*) FROM budget WHERE queue = '/budget'")
            return rows + client.exists("/budget/tasks").num_children > backlog

        client, relays = pinfold.Client(server.address), [start(), start()]
        try:
            app.remote("note").submit(-1).result()
            for chunk, first in enumerate(range(0, ROWS, CHUNK)):
                database.execute(INSERT, [ROWS_PER_SECOND, first, first + CHUNK - 1])
                server.step_clock(CHUNK * 1_000 // ROWS_PER_SECOND)
                # A relay is killed once in each tenth of a long run, and frozen for the next tenth.
                fault, rest = divmod(chunk, max(ROWS // CHUNK // 10, 3))
                if rest == 0 and fault > 0:
                    time.sleep(random.random() / 10)
                    if fault % 2:
                        relays[0].send_signal(signal.SIGSTOP)
                    else:
                        relays[0].send_signal(signal.SIGCONT)
                        relays[1].kill()
                        relays[1].wait()
                        relays = [start(), relays[0]][:: random.choice([1, -1])]
                while is_busy(2 * CHUNK):
                    time.sleep(0.02)
                sizes.append(data_bytes(server.address))
            relays[0].send_signal(signal.SIGCONT)
            while is_busy(0) or app.counts().running + app.counts().waiting:
                time.sleep(0.1)
        finally:
            for relay in relays:
                relay.kill()
                relay.wait()
            app.close()
            client.close()
    jobs = set((tmp_path / "jobs.log").read_text().splitlines())
    assert sorted(int(job.split()[0]) for job in jobs) == list(range(-1, ROWS))
    print(f"data after each tenth: {sizes[:: len(sizes) // 10]}, at most {max(sizes)} bytes")
    # The waiting jobs take the first term.
    assert max(sizes) < 4 * CHUNK * 1_000 + MAX_RECEIPTS * 450
