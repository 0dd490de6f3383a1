"""Tests the warnings of a worker that overrides what another App has stored under its root."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest
from supervised import PATIENCE, submitter

COMMANDS = {
    "supervised": [Path(sys.executable).with_name("pinfold"), "work", "tasks", "-p1"],
    "in-process": [sys.executable, "-c", "import tasks; tasks.app.work()"],
}

BILLING = """
import pinfold
app = pinfold.App("/hazards")
app.task(name="ping")(lambda: None)
app.task(name="invoice")(lambda: None).schedule("nightly", cron="0 3 1 1 *")
app.task(name="sweep")(lambda: None).schedule("weekly", cron="0 4 1 1 *")
"""

NEXT_BILLING = """
import pinfold
app = pinfold.App("/hazards", keep_results=7 * 86_400)
app.task(name="ping")(lambda: None)
app.task(name="bill", aliases=["invoice"])(lambda: None).schedule("nightly", cron="0 5 1 1 *")
app.task(name="sweep")(lambda: None).schedule("weekly", cron="0 6 1 1 *")
"""

MAIL = """
import pinfold
app = pinfold.App("/hazards", keep_results=3600, keep_failed=60)
app.task(name="ping")(lambda: None)
app.task(name="digest")(lambda: None).schedule("nightly", cron="0 5 1 1 *")
app.task(name="sweep")(lambda: None)
"""

OVERRIDES = [
    r"replaced a schedule .*nightly.*digest.*invoice",
    r"removed a schedule .*weekly.*sweep",
    r"shortens the retention of results from 86400000 ms to 3600000 ms.*keep_results",
    r"shortens the retention of failed jobs from forever to 60000 ms.*keep_failed",
]


@pytest.fixture(params=COMMANDS)
def deploy(request, hosts, tmp_path):
    """Returns a function that runs a worker for one job, and checks its warnings of overrides."""
    log = tmp_path / "log"
    env = os.environ | {"PINFOLD_HOSTS": hosts, "PINFOLD_PYTHON": sys.executable}

    def warnings():
        return [line for line in log.read_text().splitlines() if "shares the root" in line]

    def deploy(source, expected):
        (tmp_path / "tasks.py").write_text(source)
        with log.open("w") as stderr:
            worker = subprocess.Popen(COMMANDS[request.param], cwd=tmp_path, env=env, stderr=stderr)
        try:
            # The worker stores its schedules and becomes the master before it gets a job.
            with submitter(hosts) as app:
                app.remote("ping").submit().result(PATIENCE)
            deadline = time.monotonic() + PATIENCE
            while len(warnings()) < len(expected) and time.monotonic() < deadline:
                time.sleep(0.05)
        finally:
            worker.terminate()
            worker.wait()

        assert len(warnings()) == len(expected), log.read_text()
        for pattern in expected:
            assert any(re.search(pattern, line) for line in warnings()), log.read_text()

    return deploy


def test_second_app_warns_of_each_override_once(deploy):
    deploy(BILLING, expected=[])
    deploy(MAIL, expected=OVERRIDES)
    deploy(MAIL, expected=[])


def test_deployment_that_renames_reschedules_and_keeps_longer_does_not_warn(deploy):
    deploy(BILLING, expected=[])
    deploy(NEXT_BILLING, expected=[])
