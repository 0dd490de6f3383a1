"""Runs `pinfold work` on a copy of `hazards.py`, and follows its output."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pinfold

PATIENCE = 60.0
"""The longest wait for an event in seconds. Only a failing test waits that long."""


class Supervisor:
    """A running `pinfold work`. Its descendants share one pipe for all their output."""

    def __init__(self, directory: Path, hosts: str, *arguments: str) -> None:
        self.directory = directory
        if not (directory / "tasks.py").exists():
            shutil.copy(Path(__file__).with_name("hazards.py"), directory / "tasks.py")
        variables = {
            "PINFOLD_HOSTS": hosts,
            "PINFOLD_PYTHON": sys.executable,
            # The tests start many children, which should not each compile the package.
            "PYTHONDONTWRITEBYTECODE": "",
        }
        self.process = subprocess.Popen(
            [Path(sys.executable).with_name("pinfold"), "work", *arguments],
            cwd=directory,
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            text=True,
        )
        self.output = ""
        self._changed = threading.Condition()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        with self.process.stdout as lines:
            for line in lines:
                with self._changed:
                    self.output += line
                    self._changed.notify_all()

    def find(self, pattern: str) -> list[Any]:
        return re.findall(pattern, self.output)

    def wait_for(self, pattern: str, count: int = 1) -> list[Any]:
        """Waits until the output has `count` matches of `pattern`, and returns all matches."""
        with self._changed:
            while len(found := self.find(pattern)) < count:
                assert self._changed.wait(PATIENCE), f"no {pattern!r} in:\n{self.output}"
        return found

    def wait_for_start(self, job: pinfold.Job[Any], count: int = 1) -> int:
        """Waits until the handler of a job has started, and returns the ID of its process."""
        return int(self.wait_for(rf"started {job.id} .* pid=(\d+)", count)[-1])

    def wait(self) -> int:
        """Waits until the supervisor and all its descendants have exited. Returns its status."""
        self._reader.join(PATIENCE)
        assert not self._reader.is_alive(), f"a process is still running:\n{self.output}"
        return self.process.wait()

    def stop(self) -> int:
        self.process.send_signal(signal.SIGTERM)
        return self.wait()

    def interrupt_until_exit(self) -> int:
        """Repeats SIGINT, as holding down Ctrl-C does. Returns the exit status."""
        deadline = time.monotonic() + PATIENCE
        while self.process.poll() is None:
            assert time.monotonic() < deadline, f"the supervisor is still running:\n{self.output}"
            self.process.send_signal(signal.SIGINT)
            time.sleep(0.03)
        return self.wait()


@contextmanager
def supervise(
    directory: Path, hosts: str, *options: str, app: str = "tasks"
) -> Iterator[Supervisor]:
    supervisor = Supervisor(directory, hosts, app, *options)
    try:
        yield supervisor
    finally:
        supervisor.process.kill()
        supervisor.wait()


@contextmanager
def submitter(hosts: str) -> Iterator[pinfold.App]:
    """Yields an application that submits to the queue of `hazards.py`."""
    app = pinfold.App("/hazards", hosts)
    try:
        yield app
    finally:
        app.close()


def wait_for_exit(process: int) -> None:
    """Waits for a process that is not a child of this one."""
    with suppress(ProcessLookupError):
        while True:
            os.kill(process, 0)
            time.sleep(0.01)


def failure(job: pinfold.Job[Any]) -> str:
    """Waits until a job has become a dead letter, and returns the reason."""
    try:
        result = job.result(PATIENCE)
    except pinfold.TaskFailedError as error:
        return str(error)
    raise AssertionError(f"{job} returned {result!r}")
