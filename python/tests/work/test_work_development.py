"""Tests the console of `--dev`, `--reload` and `breakpoint()` under `pinfold work`."""

from __future__ import annotations

import fcntl
import json
import os
import pty
import subprocess
import sys
import termios
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from supervised import PATIENCE, submitter, supervise

APP = "import pinfold\napp = pinfold.App('/hazards')\n"


def pause_in_console(address: str, login: str | None) -> int:
    """Asks the console to pause the queue, and returns the HTTP status."""
    headers = {"Authorization": f"digest {login}"} if login else {}
    body = json.dumps({"path": "/hazards", "action": "pause"})
    with closing(HTTPConnection(address, timeout=PATIENCE)) as connection:
        connection.request("POST", "/console/api/queue-action", body, headers)
        with connection.getresponse() as response:
            return response.status


def test_each_dev_server_has_a_console_with_its_own_password(tmp_path: Path) -> None:
    line = r"console at http://(127\.0\.0\.1:\d+)/console#\?login=(admin:\w{32})"
    with (
        supervise(tmp_path, "127.0.0.1:0", "-p1", "--dev") as first,
        supervise(tmp_path, "127.0.0.1:0", "-p1", "--dev") as second,
    ):
        [(address, login)] = first.wait_for(line)
        [(_, other_login)] = second.wait_for(line)
        first.wait_for("INFO ready")
        second.wait_for("INFO ready")
        assert pause_in_console(address, None) == 401
        assert pause_in_console(address, other_login) == 403
        assert pause_in_console(address, login) == 200
        assert first.stop() == second.stop() == 0


@pytest.mark.extended
def test_dev_warns_of_hosts_that_the_application_loads_itself(tmp_path: Path, hosts: str) -> None:
    dotenv = f"import os\nos.environ['PINFOLD_HOSTS'] = {hosts!r}\n"
    for prefix, expected in [(dotenv, [hosts]), ("", [])]:
        (tmp_path / "tasks.py").write_text(f"{prefix}{APP}app.task(lambda: 1, name='one')")
        with supervise(tmp_path, "127.0.0.1:0", "-p1", "--dev") as supervisor:
            supervisor.wait_for("INFO ready")
            assert supervisor.find(r'names other servers.* hosts="?([^"\s]+)') == expected
            assert supervisor.stop() == 0


def test_reload_follows_the_sources_and_keeps_the_jobs(tmp_path: Path) -> None:
    source = "@app.task\ndef version():\n    return settings.VERSION\n"
    (tmp_path / "tasks.py").write_text(f"{APP}from shop import settings\n{source}")
    (tmp_path / "env").mkdir()
    (tmp_path / "env/pyvenv.cfg").touch()
    with supervise(tmp_path, "127.0.0.1:0", "-p1", "--dev", "--reload") as supervisor:
        [address] = supervisor.wait_for(r"serving on ([\d.:]+)")
        supervisor.wait_for("No module named 'shop'")
        with submitter(address) as app:
            waiting = app.remote("version", max_attempts=1).submit()
            (tmp_path / "shop").mkdir()
            (tmp_path / "shop/settings.py").write_text("VERSION = 1")
            assert waiting.result(PATIENCE) == 1
            ready = len(supervisor.wait_for("INFO ready"))
            (tmp_path / "shop/settings.py").write_text("VERSION = 20")
            for ignored in ("env/library.py", "notes.txt", ".#tasks.py"):
                (tmp_path / ignored).touch()
            supervisor.wait_for("INFO ready", ready + 1)
            assert app.remote("version").submit().result(PATIENCE) == 20
        assert supervisor.stop() == 0
    assert supervisor.find(r'has changed.* path=".*/(.*)"')[-1] == "settings.py"


def test_breakpoint_reads_from_the_terminal(hosts: str, tmp_path: Path) -> None:
    source = "@app.task\ndef double(x):\n    breakpoint()\n    return 2 * x\n"
    (tmp_path / "tasks.py").write_text(APP + source)
    keyboard, terminal = pty.openpty()
    with (
        subprocess.Popen(
            [sys.executable, "-m", "pinfold", "work", "tasks", "-p1", f"--hosts={hosts}"],
            cwd=tmp_path,
            stdin=terminal,
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        ) as supervisor,
        submitter(hosts) as app,
    ):
        try:
            os.write(keyboard, b"x = 21\ncontinue\n")
            assert app.remote("double", max_attempts=1).submit(1).result(PATIENCE) == 42
        finally:
            supervisor.terminate()
    os.close(keyboard)
    os.close(terminal)
