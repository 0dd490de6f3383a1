"""Tests which programs of a stopped attempt `pinfold work` kills, and which it spares."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from supervised import PATIENCE, Supervisor, submitter, supervise

import pinfold

DAEMON = "import os; os.setsid(); os.execlp('sh', 'sh', '-c', 'echo daemon pid=$$; exec sleep 600')"


def in_background(name: str) -> str:
    """Returns a command that starts a program without waiting for it, and prints its ID."""
    return f"sleep 600 & echo {name} pid=$!"


def is_alive(process: int) -> bool:
    try:
        os.kill(process, 0)
    except ProcessLookupError:
        return False
    return True


def wait_for_program(supervisor: Supervisor, name: str) -> int:
    return int(supervisor.wait_for(rf"{name} pid=(\d+)")[0])


def cancel(supervisor: Supervisor, job: pinfold.Job[object]) -> None:
    """Cancels a job, and waits until its attempt is settled."""
    job.cancel()
    supervisor.wait_for(f"{job.id} cancelled in")


@pytest.fixture
def supervisor(tmp_path: Path, hosts: str) -> Iterator[Supervisor]:
    shutil.copy(Path(__file__).with_name("program_tasks.py"), tmp_path / "tasks.py")
    with supervise(tmp_path, hosts, "-p1", "-c4") as supervisor:
        yield supervisor


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    with submitter(hosts) as app:
        yield app


@pytest.mark.parametrize("name", ["run", "run_async"])
def test_retry_starts_after_the_programs_of_a_killed_shell_have_ended(
    supervisor: Supervisor, app: pinfold.App, name: str
) -> None:
    # The retry looks for the first attempt's program, which is a grandchild of its shell.
    first = "(sleep 600 & echo $! > first; wait); true"
    script = f"if [ -s first ]; then kill -0 $(cat first) && echo > overlap; true; else {first}; fi"
    task = app.remote(name, time_limit=0.5, initial_backoff=0, max_attempts=20)
    task.submit(script).result(PATIENCE)
    assert not (supervisor.directory / "overlap").exists()


def test_attempt_that_ran_alone_loses_even_its_latest_orphans(
    supervisor: Supervisor, app: pinfold.App
) -> None:
    child = app.remote("process_id").submit().result(PATIENCE)
    job = app.remote("run_async").submit(f"{in_background('early')}; wait", in_background("late"))
    early = wait_for_program(supervisor, "early")

    cancel(supervisor, job)
    assert not is_alive(early)
    assert not is_alive(wait_for_program(supervisor, "late"))
    assert app.remote("process_id").submit().result(PATIENCE) == child


def test_orphans_of_a_neighbour_survive(supervisor: Supervisor, app: pinfold.App) -> None:
    # The neighbour starts its server while the other handler cleans up.
    for pipe in ("stopping", "serving"):
        os.mkfifo(supervisor.directory / pipe)
    script = f"{in_background('pipeline')}; cat stopping; ({in_background('server')}); : > serving"
    app.remote("run_async").submit(f"{script}; wait")
    pipeline = wait_for_program(supervisor, "pipeline")
    script = f"{in_background('abandoned')}; wait"
    job = app.remote("run_async").submit(script, ": > stopping; cat serving")
    abandoned = wait_for_program(supervisor, "abandoned")

    cancel(supervisor, job)
    assert not is_alive(abandoned)
    assert is_alive(pipeline)
    assert is_alive(wait_for_program(supervisor, "server"))


def test_processes_for_later_jobs_survive(supervisor: Supervisor, app: pinfold.App) -> None:
    pool = app.remote("keep_program").submit(f"{in_background('pool')}; wait")
    wait_for_program(supervisor, "pool")
    cancel(supervisor, pool)

    server, daemon = f"({in_background('server')})", shlex.join([sys.executable, "-c", DAEMON])
    job = app.remote("run_async").submit(f"{server}; {daemon} & {in_background('abandoned')}; wait")
    names = ["pool", "server", "daemon", "abandoned"]
    programs = {name: wait_for_program(supervisor, name) for name in names}

    cancel(supervisor, job)
    alive = [name for name in names if is_alive(programs[name])]
    # On macOS, the guard cannot find a daemon whose parent has gone.
    os.kill(programs["daemon"], signal.SIGKILL)
    assert alive == ["pool", "server", "daemon"]
