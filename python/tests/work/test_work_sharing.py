"""Tests of which jobs share a child of `pinfold work --concurrency`."""

from __future__ import annotations

from pathlib import Path

from supervised import PATIENCE, failure, submitter, supervise

import pinfold


def test_jobs_that_wait_for_a_process_do_not_hold_up_those_that_share(
    hosts: str, tmp_path: Path
) -> None:
    with supervise(tmp_path, hosts, "-p1", "-c8") as supervisor, submitter(hosts) as app:
        alone = app.remote("share", max_attempts=1).submit_many([("end",)] * 10)
        supervisor.wait_for(r"started t-", 2)
        once = app.remote("share", max_attempts=1, share_last_attempt=True)
        sharing = once.submit_many([("end",)] * 3)
        [shared] = {supervisor.wait_for_start(job) for job in sharing}
        # A handler that stops at its time limit is no suspect, so its retry shares the child too.
        overdue = app.remote("await_with_cleanup", time_limit=0.1, initial_backoff=0).submit()
        assert supervisor.wait_for_start(overdue, count=2) == shared
        with pinfold.Client(hosts) as client:
            record, _ = client.get(f"/hazards/tasks/{alone[-1].id}")
        assert b'"turn"' not in record, "the job was assigned and returned"
        (tmp_path / "end").touch()
        assert {job.result(PATIENCE) for job in [*alone, *sharing]} == {1}


def test_only_attempt_fails_if_its_shared_child_crashes(hosts: str, tmp_path: Path) -> None:
    with supervise(tmp_path, hosts, "-p1", "-c8") as supervisor, submitter(hosts) as app:
        once = app.remote("share", max_attempts=1, share_last_attempt=True)
        bystander = once.submit("end")
        repeatable = app.remote("share").submit("end")
        for job in (bystander, repeatable):
            supervisor.wait_for_start(job)
        (tmp_path / "now").touch()
        assert "SIGSEGV" in failure(once.submit("now", "segfault"))
        assert "SIGSEGV" in failure(bystander)
        (tmp_path / "end").touch()
        assert repeatable.result(PATIENCE) == 1
        assert len(supervisor.find(f"started {bystander.id}")) == 1
