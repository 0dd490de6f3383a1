"""Tests that printing to a closed output fails no job of `pinfold work`.

They need Linux, for `/dev/full` and for a `poll` that reports a closed output.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from supervised import PATIENCE, failure, submitter

TASKS = """
import os, signal, subprocess, sys, time, pinfold
app = pinfold.App("/hazards")

@app.task
def describe():
    return [type(sys.stdout).__name__, sys.stdout.fileno(), sys.stdout.isatty()]

@app.task
def say():
    print("text")
    sys.stdout.buffer.write(bytes(100_000))

@app.task
def say_until_interrupted():
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    numbers = iter(range(10**9))
    for _ in range(50):
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.003)
            for number in numbers:
                sys.stdout.write(f"{number}\\n")
        except KeyboardInterrupt:
            pass

@app.task
def say_natively():
    while not os.path.samestat(os.fstat(1), os.stat(os.devnull)):
        time.sleep(0.01)
    subprocess.run(["echo"], check=True)
"""


@contextmanager
def work(directory: Path, hosts: str, output: int, unbuffered: str = "") -> Iterator[None]:
    """Runs a supervisor that takes over the descriptor `output`, and logs to the file `log`."""
    (directory / "tasks.py").write_text(TASKS)
    command = [sys.executable, "-m", "pinfold", "work", "tasks", "-p1", f"--hosts={hosts}"]
    variables = os.environ | {"PYTHONUNBUFFERED": unbuffered}
    with (
        (directory / "log").open("w") as log,
        subprocess.Popen(command, cwd=directory, env=variables, stdout=output, stderr=log) as it,
    ):
        os.close(output)
        try:
            yield
        finally:
            it.terminate()


@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.extended
def test_named_pipe_is_discarded_after_a_failed_write(
    hosts: str, tmp_path: Path, unbuffered: str
) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")
    with os.fdopen(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)):
        writer = os.open(pipe, os.O_WRONLY)
    with work(tmp_path, hosts, writer, unbuffered), submitter(hosts) as app:
        app.remote("describe").submit().result(PATIENCE)
        assert "is closed" not in (tmp_path / "log").read_text()
        for _ in range(2):
            app.remote("say", max_attempts=1).submit().result(PATIENCE)
    assert (tmp_path / "log").read_text().count("standard output is closed") == 1


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.extended_except("False")
def test_pipe_or_terminal_is_discarded_when_it_closes(
    hosts: str, tmp_path: Path, is_terminal: bool
) -> None:
    reader, writer = os.openpty() if is_terminal else os.pipe()
    with work(tmp_path, hosts, writer), submitter(hosts) as app:
        assert app.remote("describe").submit().result(PATIENCE) == ["TextIOWrapper", 1, is_terminal]
        os.close(reader)
        for name in ("say_natively", "say"):
            app.remote(name, max_attempts=1).submit().result(PATIENCE)


@pytest.mark.extended
def test_full_disk_still_fails_the_job(hosts: str, tmp_path: Path) -> None:
    with work(tmp_path, hosts, os.open("/dev/full", os.O_WRONLY)), submitter(hosts) as app:
        assert "No space left" in failure(app.remote("say", max_attempts=1).submit())


@pytest.mark.extended
def test_interrupted_write_repeats_no_line(hosts: str, tmp_path: Path) -> None:
    output = tmp_path / "output"
    with work(tmp_path, hosts, os.open(output, os.O_WRONLY | os.O_CREAT)), submitter(hosts) as app:
        app.remote("say_until_interrupted", max_attempts=1).submit().result(PATIENCE)
    lines = output.read_text().splitlines()
    assert len(set(lines)) == len(lines) > 0
