"""The command of a supervised worker, and the functions that wait for a worker or kill it."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

WORK = [str(Path(sys.executable).with_name("pinfold")), "work", "-p1", "-c50"]
PATIENCE = 90
"""The longest wait for an event, in seconds. Only a failing cell waits that long."""


def wait_until(condition: Callable[[], bool], description: str) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.05)


def kill(worker: subprocess.Popen[bytes]) -> None:
    if worker.poll() is None:
        with suppress(ProcessLookupError):
            os.killpg(worker.pid, signal.SIGKILL)
    worker.wait()
