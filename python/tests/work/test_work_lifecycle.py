"""Tests how `pinfold work` starts and stops, and how it survives outages and broken code."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from supervised import PATIENCE, failure, submitter, supervise, wait_for_exit

import pinfold

APP = "import pinfold\napp = pinfold.App('/hazards')\n"
TASK = "@app.task(name='twice')\ndef task(): pass\n"


def test_dev_server_needs_no_setup_and_reports_a_busy_port(tmp_path: Path) -> None:
    options = ["-p1", "--dev", "--max-tasks-per-child=2"]
    with supervise(tmp_path, "127.0.0.1:0", *options) as supervisor:
        [address] = supervisor.wait_for(r"serving on ([\d.:]+)")
        with submitter(address) as app:
            first, second, third = (app.remote("pid").submit().result(PATIENCE) for _ in range(3))
        assert first == second != third
        with supervise(tmp_path, address, *options) as rival:
            assert rival.wait() == 125
            assert rival.find(f"cannot listen on {address}.*--hosts")
        assert supervisor.stop() == 0


@pytest.mark.extended
def test_dev_server_rejects_an_application_with_tls(tmp_path: Path) -> None:
    source = "import pinfold\napp = pinfold.App('/a', tls_server_name='a')\napp.task(len)\n"
    (tmp_path / "tasks.py").write_text(source)
    with supervise(tmp_path, "127.0.0.1:0", "-p1", "--dev") as supervisor:
        assert supervisor.wait() == 125
        assert supervisor.find("--dev has no TLS or SASL")


def test_ctrl_c_finishes_tasks_and_a_second_one_returns_them(hosts: str, tmp_path: Path) -> None:
    with supervise(tmp_path, hosts, "-p2", "--grace=1h") as supervisor, submitter(hosts) as app:
        brief, hung = app.remote("wait_for_file").submit("release"), app.remote("hang").submit()
        processes = [supervisor.wait_for_start(job) for job in (brief, hung)]
        late = app.remote("pid").submit()
        os.killpg(supervisor.process.pid, signal.SIGINT)
        # systemd signals the children too.
        for process in processes:
            os.kill(process, signal.SIGTERM)
        supervisor.wait_for("received a signal")
        (tmp_path / "release").touch()
        assert brief.result(PATIENCE) == 1
        # A signal that closely follows the first counts as its copy.
        assert supervisor.interrupt_until_exit() == 0
        statuses = [job.status() for job in (hung, late)]
        assert [(status.state, status.attempt) for status in statuses] == [("waiting", 1)] * 2


def test_sigkill_of_the_supervisor_leaves_no_process(hosts: str, tmp_path: Path) -> None:
    with supervise(tmp_path, hosts, "-p1") as supervisor, submitter(hosts) as app:
        supervisor.wait_for_start(app.remote("hang").submit())
        supervisor.process.kill()
        assert supervisor.wait() == -signal.SIGKILL


def test_supervisor_stops_when_the_shell_of_npx_is_terminated(hosts: str, tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(APP + TASK)
    script = '"$0" -m pinfold work tasks -p1; exit'
    variables = {"npm_lifecycle_script": "pinfold", "PINFOLD_HOSTS": hosts}
    with subprocess.Popen(
        ["sh", "-c", script, sys.executable], cwd=tmp_path, env=variables, stderr=subprocess.PIPE
    ) as shell:
        assert b"INFO ready" in shell.stderr.readline()
        shell.terminate()
        assert b"npm has exited" in shell.stderr.read()


def test_outages_stop_neither_the_pool_nor_its_time_limits(tmp_path: Path) -> None:
    with pinfold.Server() as server, submitter(server.address) as app:
        hung = app.remote("hang", time_limit=2, max_attempts=1).submit()
        server.crash()
        options = ["-p1", "--connect-timeout=100ms", "--session-timeout=40s"]
        with supervise(tmp_path, server.address, *options) as supervisor:
            supervisor.wait_for("cannot connect")
            server.restart()
            process = supervisor.wait_for_start(hung)
            server.crash()
            wait_for_exit(process)
            server.restart()
            assert "within" in failure(hung)

            with pinfold.Client(server.address) as client:
                [worker] = supervisor.find('ready .* worker="(.*?)"')
                server.expire_session(client.exists(f"/hazards/workers/{worker}").ephemeral_owner)
            supervisor.wait_for("registered again")
            assert app.remote("pid").submit().result(PATIENCE)
            assert supervisor.stop() == 0


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("import absent", "ModuleNotFoundError: No module named 'absent'"),
        (APP + TASK + TASK, "task twice is already defined"),
        (APP, "no tasks"),
        ("import os; os._exit(3)", "the process exited with status 3"),
        ("import signal; signal.pause()", "raise --import-timeout"),
    ],
    ids=["import", "duplicate", "empty", "death", "hang"],
)
@pytest.mark.extended_except("import", "empty")
def test_application_that_cannot_load_gives_one_message(
    hosts: str, tmp_path: Path, source: str, message: str
) -> None:
    (tmp_path / "tasks.py").write_text(f"print('importing')\n{source}")
    timeout = "1s" if "pause" in source else "60s"
    processes = 2 if "absent" in source else 1
    with supervise(tmp_path, hosts, f"-p{processes}", f"--import-timeout={timeout}") as supervisor:
        assert supervisor.wait() == 125
    [report] = supervisor.find("pinfold: .*")
    assert message in report
    assert len(supervisor.find("importing\n")) <= processes


def test_missing_interpreter_or_package_is_named(hosts: str, tmp_path: Path) -> None:
    bare = tmp_path / "bare"
    bare.write_text(f'#!/bin/sh\nexec "{sys.executable}" -IS "$@"\n')
    bare.chmod(0o755)
    for app, option, message in [
        ("tasks", f"--python={bare}", f"the pinfold package is not installed for {bare}"),
        ("tasks", "--python=/absent", "cannot find /absent"),
        ("absent.js", "-p1", "cannot read absent.js"),
        ("/srv/tasks.py", "-p1", "invalid application"),
    ]:
        with supervise(tmp_path, hosts, option, app=app) as supervisor:
            assert supervisor.wait() != 0
        [line] = supervisor.output.splitlines()
        assert message in line


def test_python_m_pinfold_uses_its_own_interpreter(hosts: str, tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text("import sys; raise RuntimeError(sys.executable)")
    command = [sys.executable, "-m", "pinfold", "work", "tasks", "-p1", f"--hosts={hosts}"]
    done = subprocess.run(
        command, cwd=tmp_path, env={}, capture_output=True, text=True, check=False
    )
    assert f"RuntimeError: {sys.executable}\n" in done.stderr


@pytest.mark.extended
def test_module_that_breaks_or_changes_costs_no_attempts(hosts: str, tmp_path: Path) -> None:
    options = ["-p1", "--max-tasks-per-child=1"]
    with supervise(tmp_path, hosts, *options) as supervisor, submitter(hosts) as app:
        supervisor.wait_for("INFO ready")
        source = (tmp_path / "tasks.py").read_text()
        (tmp_path / "tasks.py").write_text("broken = (")
        first, second = (app.remote("pid", max_attempts=1).submit() for _ in range(2))
        assert first.result(PATIENCE)
        supervisor.wait_for("cannot replace a process.*SyntaxError")
        (tmp_path / "new.py").write_text(source + TASK)
        (tmp_path / "new.py").replace(tmp_path / "tasks.py")
        assert second.result(PATIENCE)
        assert app.remote("twice", max_attempts=1).submit().result(PATIENCE) is None
        assert len(supervisor.find("cannot replace a process")) == 1
        assert supervisor.stop() == 0


def test_empty_variable_for_the_hosts_is_named(tmp_path: Path) -> None:
    with supervise(tmp_path, "", "-p1") as supervisor:
        assert supervisor.wait() == 125
        assert supervisor.find("PINFOLD_HOSTS is set but empty")
