"""Tests that a worker stores or names what it has lost, and says why it cannot decode a payload."""

from __future__ import annotations

import shutil
import threading
from contextlib import closing

from supervised import PATIENCE, failure, submitter, supervise

import pinfold

SCHEDULED = """
import pinfold
app = pinfold.App("/hazards")
app.task(name="ping")(lambda: None)
app.task(name="invoice")(lambda: None).schedule("nightly", cron="0 3 1 1 *")
app.task(name="sweep")(lambda: None).schedule("weekly", cron="0 4 1 1 *")
"""

ECHO = """
import pinfold
app = pinfold.App("/hazards")
app.task(name="echo")(lambda name: name)
"""


def test_lost_schedules_are_stored_again(tmp_path):
    (tmp_path / "tasks.py").write_text(SCHEDULED)
    with (
        pinfold.Server() as server,
        pinfold.Client(server.address) as client,
        submitter(server.address) as app,
        supervise(tmp_path, server.address, "-p1") as supervisor,
    ):
        [worker] = supervisor.wait_for('ready .* worker="(.*?)"')
        stored = threading.Event()
        pinfold.delete_tree(client, "/hazards/schedules/weekly")
        client.exists("/hazards/schedules/weekly", watch=lambda _: stored.set())

        server.expire_session(client.exists(f"/hazards/workers/{worker}").ephemeral_owner)
        assert stored.wait(PATIENCE)
        assert [it.name for it in app.schedules()] == ["nightly", "weekly"]


def test_deleted_directory_is_named_when_a_child_cannot_be_replaced(hosts, tmp_path):
    release, current = tmp_path.resolve() / "release-1", tmp_path / "current"
    release.mkdir()
    current.symlink_to(release)
    with submitter(hosts) as app, supervise(current, hosts, "-p1") as supervisor:
        supervisor.wait_for("ready")
        shutil.rmtree(release)
        app.remote("exit_process", max_attempts=1).submit()
        supervisor.wait_for("cannot replace a process.*the worker's directory .* has been deleted")
        assert str(release) in supervisor.output


def check_encodings(hosts, app):
    def submit(encoding):
        payload = '{"args": ["Müller"]}'.encode(encoding)
        return app.job(pinfold.TaskQueue(client, app.root).submit(payload, name="echo"))

    with pinfold.Client(hosts) as client:
        assert submit("utf-8-sig").result(timeout=PATIENCE) == "Müller"
        for encoding in ("cp1252", "utf-16"):
            assert "is not UTF-8" in failure(submit(encoding))


def test_supervised_payload_must_be_utf8_and_may_have_a_byte_order_mark(hosts, tmp_path):
    (tmp_path / "tasks.py").write_text(ECHO)
    with submitter(hosts) as app, supervise(tmp_path, hosts, "-p1"):
        check_encodings(hosts, app)


def test_in_process_payload_must_be_utf8_and_may_have_a_byte_order_mark(hosts):
    with closing(pinfold.App("/encodings", hosts)) as app:
        app.task(lambda name: name, name="echo")
        with app.worker():
            check_encodings(hosts, app)
