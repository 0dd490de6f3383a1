"""Tests the relay of `pinfold work`, whose children run its statements."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from supervised import submitter, supervise

SOURCE = """
import sqlite3, time, pinfold
app = pinfold.App("/hazards")
for name in ("first.db", "second.db"):
    app.outbox(lambda name=name: sqlite3.connect(name)).create_table()

@app.task
def block():
    print("blocking", flush=True)
    time.sleep(600)

@app.task
def note(value):
    print("noted", value, flush=True)
"""


@pytest.mark.parametrize("prelude", ["", "from gevent import monkey; monkey.patch_all()"])
@pytest.mark.extended_except("")
def test_busy_child_relays_every_database(tmp_path: Path, hosts: str, prelude: str) -> None:
    (tmp_path / "tasks.py").write_text(prelude + SOURCE)
    with supervise(tmp_path, hosts, "--processes", "1") as supervisor, submitter(hosts) as app:
        blocker = app.remote("block").submit()
        supervisor.wait_for("blocking")
        app.outbox(lambda: sqlite3.connect(":memory:"))
        for name in ("first", "second"):
            with (
                closing(sqlite3.connect(tmp_path / f"{name}.db", timeout=60)) as database,
                database,
            ):
                app.remote("note").submit_in(database, name)
        while len(app.jobs(task="note")) < 2:
            assert blocker.status().state == "assigned"
        blocker.cancel()
        assert sorted(supervisor.wait_for(r"noted (\w+)", 2)) == ["first", "second"]
