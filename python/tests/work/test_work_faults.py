"""Tests that a task which crashes, hangs or leaks under `pinfold work` harms no other task."""

from __future__ import annotations

import os
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from supervised import PATIENCE, Supervisor, failure, submitter, supervise

import pinfold

Pool = tuple[Supervisor, pinfold.App]


@pytest.fixture(scope="module")
def pool(address: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pool]:
    """One process that runs up to four async tasks."""
    options = ["-p1", "-c4", "--memory-limit=150M", "--max-memory-per-child=80M"]
    with (
        supervise(tmp_path_factory.mktemp("pool"), address, *options) as supervisor,
        submitter(address) as app,
    ):
        yield supervisor, app
        assert supervisor.stop() == 0


# Only Linux reports the shared memory of a process.
SHARED_MEMORY_FAULTS = [("exhaust_shared_memory", "of 150 MiB")] if sys.platform == "linux" else []


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("segfault", "killed by SIGSEGV"),
        ("abort", "killed by SIGABRT"),
        ("exit_process", "exited with status 7"),
        ("exhaust_memory_in_subprocess", "--memory-limit of 150 MiB"),
        *SHARED_MEMORY_FAULTS,
    ],
)
@pytest.mark.extended_except(
    "segfault-killed by SIGSEGV", "exhaust_memory_in_subprocess---memory-limit of 150 MiB"
)
def test_fault_costs_one_attempt_and_names_its_cause(pool: Pool, name: str, reason: str) -> None:
    supervisor, app = pool
    faulty = app.remote(name, max_attempts=1).submit()
    healthy = app.remote("pid", max_attempts=1).submit()
    assert reason in failure(faulty)
    assert healthy.result(PATIENCE)
    supervisor.wait_for(rf"{name} {faulty.id} failed in [\d.]+.?s attempt=1 .*{reason}")
    supervisor.wait_for(rf"pid {healthy.id} done in [\d.]+.?s attempt=1")


def test_child_reports_the_type_of_an_exception(pool: Pool) -> None:
    job = pool[1].remote("raise_named", max_attempts=1).submit("billing.Declined")
    assert failure(job).endswith("billing.Declined: no")
    assert job.info().error_type == "billing.Declined"


def test_retry_uses_the_handlers_delay(pool: Pool) -> None:
    _, app = pool
    assert app.remote("retry_once", initial_backoff=1000).submit().result(PATIENCE) == 2


def test_process_above_the_memory_size_is_replaced_after_its_task(pool: Pool) -> None:
    _, app = pool
    before = app.remote("pid").submit().result(PATIENCE)
    assert app.remote("leak").submit(80).result(PATIENCE) == before
    assert app.remote("pid").submit().result(PATIENCE) != before


def test_cancelled_handler_that_returns_keeps_its_process(pool: Pool) -> None:
    supervisor, app = pool
    job = app.remote("wait_for_cancellation").submit()
    process = supervisor.wait_for_start(job)
    assert job.cancel()
    supervisor.wait_for(f"noticed {job.id}")
    supervisor.wait_for(f"{job.id} cancelled in")
    assert app.remote("pid").submit().result(PATIENCE) == process


def test_crash_in_a_shared_process_costs_only_the_culprit(pool: Pool) -> None:
    supervisor, app = pool
    share = app.remote("share", max_attempts=2, initial_backoff=0)
    neighbours = [share.submit("release"), share.submit("release")]
    culprit = share.submit("crash", "segfault")
    assert len({supervisor.wait_for_start(job) for job in [*neighbours, culprit]}) == 1
    (supervisor.directory / "crash").touch()
    supervisor.wait_for("returned in .*SIGSEGV", 3)
    (supervisor.directory / "release").touch()
    assert "SIGSEGV" in failure(culprit)
    assert [job.result(PATIENCE) for job in neighbours] == [1, 1]
    assert supervisor.find(rf"started {culprit.id} attempt=(\d)") == ["1", "1", "2"]


@pytest.mark.extended
def test_kill_after_a_cancellation_returns_the_neighbours(hosts: str, tmp_path: Path) -> None:
    options = ["-p1", "-c2", "--cancel-grace=100ms"]
    with supervise(tmp_path, hosts, *options) as supervisor, submitter(hosts) as app:
        neighbour = app.remote("share").submit("release")
        hung = app.remote("share").submit("hang", "hang")
        assert supervisor.wait_for_start(neighbour) == supervisor.wait_for_start(hung)
        (tmp_path / "hang").touch()
        supervisor.wait_for(f"hanging {hung.id}")
        hung.cancel()
        supervisor.wait_for(f"{neighbour.id} returned in .* killed to stop {hung.id}")
        (tmp_path / "release").touch()
        assert neighbour.result(PATIENCE) == 1


@pytest.mark.extended
def test_healthy_tasks_complete_once_through_faults_and_a_deployment(
    hosts: str, tmp_path: Path
) -> None:
    """One task in 20 is faulty. PINFOLD_WORK_TASKS sets the number of tasks."""
    count = int(os.environ.get("PINFOLD_WORK_TASKS", "60"))
    options = ["--processes=4", "--memory-limit=100M", "--grace=60s"]
    reasons = {"segfault": "SIGSEGV", "hang": "within", "exhaust_memory": "--memory-limit"}
    with submitter(hosts) as app:
        healthy, faulty = [], []
        for number in range(count):
            if number % 20 == 0:
                name = list(reasons)[len(faulty) % 3]
                limit = {"time_limit": 0.5} if name == "hang" else {}
                faulty.append(
                    (name, app.remote(name, max_attempts=2, initial_backoff=0, **limit).submit())
                )
            elif len(healthy) < count // 2:
                healthy.append(app.remote("pid", max_attempts=1).submit())
            else:
                # These tasks cannot finish before the deployment has begun.
                healthy.append(app.remote("wait_for_file", max_attempts=1).submit("deployed"))
        with supervise(tmp_path, hosts, *options) as old:
            old.wait_for_start(healthy[count // 2])
            old.process.terminate()
            old.wait_for("received a signal")
            (tmp_path / "deployed").touch()
            with supervise(tmp_path, hosts, *options) as new:
                assert all(job.result(PATIENCE) for job in healthy)
                assert all(reasons[name] in failure(job) for name, job in faulty)
                assert (old.wait(), new.stop()) == (0, 0)
    for pattern in (r"started (t-\d+)", r"(t-\d+) done in"):
        seen = Counter(old.find(pattern) + new.find(pattern))
        assert [seen[job.id] for job in healthy] == [1] * len(healthy)
    assert new.find("done in")


def test_next_process_logs_a_crash_on_the_last_attempt(hosts: str, tmp_path: Path) -> None:
    source = """
import logging, os, pinfold
logging.basicConfig()
app = pinfold.App("/crashes")
@app.task
def crash() -> None:
    os._exit(3)
"""
    (tmp_path / "tasks.py").write_text(source)
    with supervise(tmp_path, hosts, "-p1") as supervisor:
        app = pinfold.App("/crashes", hosts)
        app.remote("crash", max_attempts=2, initial_backoff=0).submit()
        app.close()
        supervisor.wait_for("ERROR:pinfold.tasks:attempt 2 .*exited with status 3")
        assert len(supervisor.find("ERROR:pinfold.tasks:")) == 1
