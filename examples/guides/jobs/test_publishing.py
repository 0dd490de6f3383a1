"""Runs publishing.py and publishing.mjs under `pinfold work`, and competes for their lock."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import pinfold

TIMEOUT = 60


@pytest.fixture(params=["publishing.py", "publishing.mjs"])
def worker(request: pytest.FixtureRequest) -> Iterator[None]:
    command = ["pinfold", "work", request.param, "--python", sys.executable, "--processes", "1"]
    with subprocess.Popen(command, cwd=Path(__file__).parent) as process:
        yield
        process.terminate()


@pytest.mark.usefixtures("worker")
def test_time_limit_ends_the_wait_and_the_next_job_gets_the_lock() -> None:
    with pinfold.Client.from_env() as client, closing(pinfold.App("/reports")) as app:
        pinfold.put_data(client, "/report", b"")
        publish, lock = app.remote("publish"), pinfold.Lock(client, "/locks/report")

        with lock.hold(timeout=TIMEOUT):
            late = publish.options(time_limit=1, max_attempts=1).submit("draft")
            with pytest.raises(pinfold.JobFailedError):
                late.result(timeout=TIMEOUT)
            assert late.info().cause == "deadline"

        publish.submit("final").result(timeout=TIMEOUT)
        assert client.get("/report").data == b"final"
