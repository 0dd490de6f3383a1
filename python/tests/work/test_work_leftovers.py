"""Tests the threads and programs that a cancelled attempt leaves running under `pinfold work`."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from supervised import PATIENCE, submitter, supervise, wait_for_exit


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    shutil.copy(Path(__file__).with_name("leftover_tasks.py"), tmp_path / "tasks.py")
    return tmp_path


@pytest.mark.parametrize(
    ("through", "loop", "concurrency"),
    [
        ("to_thread", "asyncio", 1),
        ("to_thread", "uvloop", 10),
        ("executor", "asyncio", 10),
        ("processes", "uvloop", 1),
        ("program", "asyncio", 10),
        ("program", "uvloop", 1),
    ],
)
def test_retry_does_not_overlap_the_work_of_an_attempt_that_ran_alone(
    directory: Path,
    hosts: str,
    monkeypatch: pytest.MonkeyPatch,
    through: str,
    loop: str,
    concurrency: int,
) -> None:
    monkeypatch.setenv("EVENT_LOOP", loop)
    with supervise(directory, hosts, "-p1", f"-c{concurrency}") as supervisor:
        with submitter(hosts) as app:
            job = app.remote("write", time_limit=2, initial_backoff=0).submit(through)
            job.result(PATIENCE)
        supervisor.wait_for(f"{job.id} done in .* attempt=2")

    before, _, after = supervisor.output.partition(f"started {job.id} attempt=2")
    assert "writing attempt=1" in before
    assert "writing attempt=1" not in after


def test_thread_that_ends_in_time_does_not_cost_the_process(directory: Path, hosts: str) -> None:
    with supervise(directory, hosts, "-p1", "-c10") as supervisor, submitter(hosts) as app:
        job = app.remote("release_when_cancelled").submit()
        child = supervisor.wait_for_start(job)
        supervisor.wait_for("writing")
        job.cancel()
        supervisor.wait_for(f"{job.id} cancelled in")
        assert (directory / "release").exists()
        assert app.remote("pid").submit().result(PATIENCE) == child


@pytest.mark.parametrize("through", ["to_thread", "program"])
def test_process_retires_without_interrupting_a_neighbour(
    directory: Path, hosts: str, through: str
) -> None:
    with supervise(directory, hosts, "-p1", "-c10") as supervisor, submitter(hosts) as app:
        neighbour = app.remote("wait_for_file").submit("finish")
        child = supervisor.wait_for_start(neighbour)
        job = app.remote("write").submit(through)
        writer = int(supervisor.wait_for(r"writing attempt=1 pid=(\d+)")[0])
        job.cancel()

        supervisor.wait_for(f"task {job.id} has left a thread or a program running")
        assert app.remote("pid").submit().result(PATIENCE) != child

        (directory / "finish").touch()
        assert neighbour.result(PATIENCE) == child
        wait_for_exit(writer)
        assert len(supervisor.find(f"started {neighbour.id} ")) == 1


def test_stop_does_not_skip_the_clean_up_for_a_thread(directory: Path, hosts: str) -> None:
    with supervise(directory, hosts, "-p1", "--grace=0s") as supervisor, submitter(hosts) as app:
        app.remote("write").submit("to_thread")
        supervisor.wait_for("writing")
        assert supervisor.stop() == 0
        assert supervisor.find("cleaned up")
