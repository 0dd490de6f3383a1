"""Tests `--reload` and `breakpoint()` under `pinfold work`."""

from __future__ import annotations

import fcntl
import os
import pty
import subprocess
import sys
import termios
from pathlib import Path

from supervised import PATIENCE, submitter, supervise

APP = "import pinfold\napp = pinfold.App('/hazards')\n"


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
