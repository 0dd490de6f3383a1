"""Runs compiler.py and compiler.mjs under `pinfold work`, on good, bad and endless sources."""

import errno
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import pinfold

TIMEOUT = 60


@pytest.fixture(scope="module", params=["compiler.py", "compiler.mjs"])
def app(request: pytest.FixtureRequest) -> Iterator[pinfold.App]:
    command = ["pinfold", "work", request.param, "--python", sys.executable, "--processes", "1"]
    with (
        subprocess.Popen(command, cwd=Path(__file__).parent) as worker,
        closing(pinfold.App("/builds")) as app,
    ):
        yield app
        worker.terminate()


def write_source(directory: Path, code: str) -> tuple[str, str]:
    """Returns the paths of a new source file and of its target."""
    (directory / "main.c").write_text(code)
    return str(directory / "main.c"), str(directory / "main.o")


def test_target_is_the_only_new_file(app: pinfold.App, tmp_path: Path) -> None:
    app.remote("build").submit(*write_source(tmp_path, "int answer = 42;\n")).result(TIMEOUT)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["main.c", "main.o"]


def test_mistake_fails_the_job_at_once(app: pinfold.App, tmp_path: Path) -> None:
    job = app.remote("build").submit(*write_source(tmp_path, "#error no answer\n"))
    with pytest.raises(pinfold.JobFailedError, match="no answer"):
        job.result(TIMEOUT)
    assert job.info().attempts == 1


def test_time_limit_leaves_no_compiler(app: pinfold.App, tmp_path: Path) -> None:
    header = tmp_path / "endless.h"
    os.mkfifo(header)
    build = app.remote("build").options(time_limit=1, max_attempts=1)
    job = build.submit(*write_source(tmp_path, '#include "endless.h"\n'))
    with pytest.raises(pinfold.JobFailedError):
        job.result(TIMEOUT)
    assert job.info().cause == "deadline"

    # This error means that no process waits to read the pipe.
    with pytest.raises(OSError, match=os.strerror(errno.ENXIO)):
        os.open(header, os.O_WRONLY | os.O_NONBLOCK)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["endless.h", "main.c"]
