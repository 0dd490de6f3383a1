"""Retries failed workflows from the App, the shell and the console at the same time."""

from __future__ import annotations

import base64
import hashlib
import json
import random
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest
from supervised import PATIENCE, supervise

import pinfold

WORKFLOWS, PARTS = 50, 20
LOGIN = "admin:secret"


def start_server(console_port: int) -> pinfold.Server:
    digest = base64.b64encode(hashlib.sha1(LOGIN.encode()).digest()).decode()
    properties = {
        "admin.enableServer": "true",
        "admin.serverPort": str(console_port),
        "DigestAuthenticationProvider.superDigest": f"admin:{digest}",
    }
    return pinfold.Server(properties=properties)


def shuffled_failures(app: pinfold.App) -> list[str]:
    ids = [info.id for info in app.jobs(state="failed", limit=1000)]
    return random.sample(ids, len(ids))


def wait_until_idle(app: pinfold.App) -> None:
    deadline = time.monotonic() + PATIENCE
    while (counts := app.counts()).waiting + counts.blocked + counts.running + counts.delayed:
        assert time.monotonic() < deadline, counts
        time.sleep(0.05)


def repairs(app: pinfold.App, hosts: str, console_port: int) -> list[Callable[[], None]]:
    """Returns a function for each way to retry all failed jobs."""

    def from_app() -> None:
        for job in shuffled_failures(app):
            # The others may have retried the job so long ago that its result has expired.
            with suppress(pinfold.NoNodeError):
                app.job(job).retry()

    def from_shell(*command: str) -> None:
        program = Path(sys.executable).with_name("pinfold")
        subprocess.run([program, "queue", *command, "--hosts", hosts], check=True)

    def from_console() -> None:
        ids = shuffled_failures(app)
        for at in range(0, len(ids), 100):
            body = json.dumps({"path": app.root, "action": "retry", "tasks": ids[at : at + 100]})
            headers = {"Authorization": f"digest {LOGIN}", "Content-Type": "application/json"}
            with closing(HTTPConnection("127.0.0.1", console_port)) as console:
                console.request("POST", "/console/api/queue-action", body, headers)
                # The others may have retried all of these jobs already.
                assert console.getresponse().status in (200, 404)

    return [
        from_app,
        from_console,
        lambda: from_shell("retry", app.root),
        lambda: from_shell("replay", app.root, "--all-dead"),
    ]


@pytest.mark.extended
@pytest.mark.timeout(300)  # It takes 25 s alone, but shares two cores with the simulations.
def test_each_effect_happens_once_however_often_everything_is_retried(
    tmp_path: Path, reserve_port: Callable[[], int]
) -> None:
    shutil.copy(Path(__file__).with_name("payroll.py"), tmp_path / "tasks.py")
    port = reserve_port()
    with (
        start_server(port) as server,
        closing(pinfold.App("/payroll", server.address)) as app,
        supervise(tmp_path, server.address, "-p", "2", "-c", "8") as supervisor,
    ):

        def retry_everything_twice() -> None:
            ways = 2 * repairs(app, server.address, port)
            with ThreadPoolExecutor(3) as operators:
                for repair in [operators.submit(way) for way in random.sample(ways, len(ways))]:
                    repair.result()

        payroll = app.remote("payroll", keep_result=3600)
        jobs = payroll.submit_many([(company,) for company in range(WORKFLOWS)])
        for job in jobs:
            with pytest.raises(pinfold.JobFailedError, match="the bank is down"):
                job.result(PATIENCE)
        retry_everything_twice()
        wait_until_idle(app)
        (tmp_path / "bank-is-up").touch()
        retry_everything_twice()
        assert [job.result(PATIENCE) for job in jobs] == [PARTS] * WORKFLOWS
    effects = Counter((tmp_path / "effects").read_text().splitlines())
    assert len(effects) == WORKFLOWS * (PARTS + 2)
    assert not [effect for effect, count in effects.items() if count > 1], supervisor.output
