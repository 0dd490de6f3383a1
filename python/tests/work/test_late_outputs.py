"""Tests an output that a handler under `pinfold work` returns after its workflow's cancellation."""

from __future__ import annotations

import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from polling import wait_until

import pinfold

PYTHON = """
import pinfold
app = pinfold.App("/late")

@app.task
def release():
    last = app.remote("absent").submit()
    pinfold.current_task().wait_cancelled()
    return last.output
"""


@pytest.mark.extended
def test_late_output_is_cancelled(
    hosts: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PINFOLD_HOSTS", hosts)
    (tmp_path / "late.py").write_text(PYTHON)
    command = [sys.executable, "-m", "pinfold", "work", "late:app", "--processes", "1"]
    with subprocess.Popen(command, cwd=tmp_path) as worker, closing(pinfold.App("/late")) as app:
        try:
            job = app.remote("release").submit()
            parts = wait_until(lambda: app.jobs(task="absent"))
            assert job.cancel(workflow=True)
            with pytest.raises(pinfold.JobFailedError, match="cancelled"):
                app.job(parts[0].id).result(30)
        finally:
            worker.terminate()
