"""Tests that jobs survive a deployment, an outage and a partition, and never run twice at once."""

from __future__ import annotations

import os
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from relay import relay
from supervised import PATIENCE, Supervisor, submitter, supervise

import pinfold

SOURCE = """
import fcntl, os, time, pinfold
app = pinfold.App("/hazards")

@app.task
def transfer({parameters}):
    task = pinfold.current_task()
    with open(f"../locks/{{task.id}}", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise pinfold.Fatal("another attempt is running") from None
        os.write(1, f"started {{task.id}}\\n".encode())
        if os.path.exists("hold"):
            os.write(1, f"holding {{task.id}}\\n".encode())
        # Only a kill stops this loop.
        while os.path.exists("hold"):
            try:
                time.sleep(0.01)
            except BaseException:
                pass
        return [source, target, {note}, task.attempt]
"""
OLD = SOURCE.format(parameters="source, target", note="''")
NEW = SOURCE.format(parameters="target, note='', source=''", note="note")


class Bank:
    """Submits transfers, and checks their results."""

    def __init__(self, app: pinfold.App) -> None:
        # Only the calls of a task that the App defines keep their keywords.
        @app.task
        def transfer(source: str, target: str, note: str = "") -> Any:
            raise NotImplementedError

        self._task = transfer
        self._pending: list[tuple[pinfold.Job[Any], list[str]]] = []

    def submit(self, count: int, *, has_note: bool = True, **options: Any) -> None:
        for number in range(count):
            values = {"source": f"from {number}", "target": f"to {number}"}
            values |= {"note": f"note {number}"} if has_note else {}
            job = self._task.options(**options).submit(**values)
            self._pending.append((job, [*values.values(), ""][:3]))

    def collect(self) -> list[int]:
        """Waits for the submitted jobs, and returns their attempt numbers."""
        pending, self._pending = self._pending, []
        results = [job.result(PATIENCE) for job, _ in pending]
        assert [result[:3] for result in results] == [values for _, values in pending]
        return [result[3] for result in results]


def hold(supervisor: Supervisor) -> Path:
    """Keeps the handlers of a supervisor from returning until the returned file is deleted."""
    (file := supervisor.directory / "hold").touch()
    return file


@pytest.mark.extended
def test_jobs_survive_a_deployment_an_outage_and_a_partition(tmp_path: Path) -> None:
    """PINFOLD_WORK_TASKS sets the number of jobs, and selects the default session timeout."""
    count = int(os.environ.get("PINFOLD_WORK_TASKS", "60")) // 5
    timeout, outage = (10, 15) if "PINFOLD_WORK_TASKS" in os.environ else (3, 4.5)
    (tmp_path / "locks").mkdir()
    with ExitStack() as stack:
        server = stack.enter_context(pinfold.Server(tick_time_ms=500))
        relayed, is_cut = stack.enter_context(relay(server.address))
        bank = Bank(app := stack.enter_context(submitter(server.address)))

        def start(name: str, source: str, hosts: str, processes: int) -> Supervisor:
            (directory := tmp_path / name).mkdir()
            (directory / "tasks.py").write_text(source)
            options = [f"-p{processes}", f"--session-timeout={timeout}s", "--cancel-grace=1h"]
            supervisor = stack.enter_context(supervise(directory, hosts, *options))
            supervisor.wait_for("INFO ready")
            return supervisor

        old = [start(f"old-{number}", OLD, server.address, 1) for number in range(2)]
        bank.submit(count, has_note=False)
        new = []
        for number, hosts in enumerate([server.address, relayed]):
            new.append(start(f"new-{number}", NEW, hosts, 2))
            bank.submit(count)
            assert old[number].stop() == 0
        assert set(bank.collect()) == {1}

        holds = [hold(supervisor) for supervisor in new]
        bank.submit(1, max_attempts=1)
        bank.submit(count - 1)
        held = [job for supervisor in new for job in supervisor.wait_for(r"holding (\S+)", 2)]
        server.crash()
        time.sleep(outage)
        for file in holds:
            file.unlink()
        server.restart()
        assert set(bank.collect()) == {1}
        started = [job for supervisor in new for job in supervisor.find(r"started (\S+)")]
        assert [started.count(job) for job in sorted(held)] == [1, 2, 2, 2]

        holds = [hold(supervisor) for supervisor in new]
        bank.submit(count)
        # A run only uses an attempt once its start has been recorded.
        for job in new[1].wait_for(r"holding (\S+)", 4)[2:]:
            while app.job(job).info().state != "running":
                time.sleep(0.01)
        is_cut.set()
        holds[0].unlink()
        assert sorted(bank.collect()) == [1] * (count - 2) + [2, 2]
        is_cut.clear()
        new[1].wait_for("registered again")
        assert [supervisor.stop() for supervisor in new] == [0, 0]
