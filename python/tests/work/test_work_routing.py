"""Tests `--only` and `--except`, and workflows under `pinfold work`."""

from __future__ import annotations

from pathlib import Path

import pytest
from supervised import PATIENCE, failure, submitter, supervise

APP = """
import os, pinfold
app = pinfold.App("/hazards")
render = app.task(lambda: "rendered", name="report.render", aliases=["draw"])
app.task(lambda: "exported", name="report.export")
app.task(lambda: render.submit().output, name="delegate")
app.task(lambda: os._exit(3), name="crash")
app.task(lambda failure: failure, name="alert")
"""


def test_workers_run_only_their_tasks(hosts: str, tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(APP)
    with submitter(hosts) as app, supervise(tmp_path, hosts, "-p1", "--except=report.*") as fast:
        former, export = app.remote("draw").submit(), app.remote("report.export").submit()
        delegate = app.remote("delegate").submit()
        crash = app.remote("crash", max_attempts=1, on_failure="alert").submit()
        assert "exited" in failure(crash)
        [alert] = app.jobs(task="alert")
        assert app.job(alert.id).result(PATIENCE)["id"] == crash.id
        assert former.status().waits_for == "no worker has the task draw"
        assert delegate.info().state == "blocked"
        options = ("-p1", "--only", "report.*,crash", "--except", "report.export")
        with supervise(tmp_path, hosts, *options) as slow:
            assert former.result(PATIENCE) == delegate.result(PATIENCE) == "rendered"
            assert export.status().waits_for == "no worker has the task report.export"
            assert slow.find(r"tasks=(.*)") == ['["crash", "draw", "report.render"]']
        # As the master, it may warn that the jobs of `report` are waiting for a worker.
        assert not fast.find(r"tasks=.*report|report\S* t-\d+ .*attempt=")


@pytest.mark.extended
def test_selection_without_a_match_is_an_error(hosts: str, tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(APP)
    for option, problem in [
        ("--only=alert,rendr", '--only "rendr" matches no task; the tasks are alert, crash,'),
        ("--except=*", "--except leaves no task to run"),
    ]:
        with supervise(tmp_path, hosts, "-p1", option) as supervisor:
            assert supervisor.wait() != 0
            assert problem in supervisor.output
