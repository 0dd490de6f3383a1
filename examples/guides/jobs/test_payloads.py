"""Tests payloads.py with a real server and worker."""

import importlib
import os
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

import pinfold

TIMEOUT = 60


@pytest.fixture
def scans(
    pinfold_worker: Callable[[pinfold.App], object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Any:
    monkeypatch.setenv("PAYLOAD_DIR", str(tmp_path))
    module = importlib.reload(importlib.import_module("payloads"))
    pinfold_worker(module.app)
    return module


def test_large_payload_passes_through_a_workflow(scans: Any, tmp_path: Path) -> None:
    first = scans.shout.submit(scans.Payload(lambda: b"x" * 5_000_000))
    second = scans.shout.submit(first.output)
    assert second.result(timeout=TIMEOUT).read() == b"X" * 5_000_000
    assert len(list(tmp_path.iterdir())) == 3, "one argument and two results"


def test_unreadable_file_is_retried(scans: Any, tmp_path: Path) -> None:
    scans.app.pause()
    job = scans.shout.options(max_attempts=2, initial_backoff=0.01).submit(scans.Payload(bytes))
    next(tmp_path.iterdir()).unlink()
    scans.app.resume()
    with pytest.raises(pinfold.JobFailedError, match="FileNotFoundError"):
        job.result(timeout=TIMEOUT)
    assert job.info().attempts == 2


def test_sweep_keeps_a_file_for_as_long_as_its_job(scans: Any, tmp_path: Path) -> None:
    # The job with the lowest ID need not be the oldest, because `replace` renews its time.
    debounced = scans.sweep.options(key="k", replace=True, delay=3600)
    debounced.submit()
    job = scans.shout.options(delay=3600).submit(scans.Payload(bytes))
    [file] = tmp_path.iterdir()
    # The file is now more than a day old, but not a day older than its job.
    written = (job.info().submitted_at - timedelta(days=1, milliseconds=-1)).timestamp()
    os.utime(file, (written, written))
    for change in (lambda: None, debounced.submit, job.cancel, job.retry, job.cancel):
        change()
        scans.sweep.submit().result(timeout=TIMEOUT)
        assert file.exists()
    for old in scans.app.jobs():
        scans.app.job(old.id).cancel()
        scans.app.job(old.id).forget()
    scans.sweep.submit().result(timeout=TIMEOUT)
    assert not file.exists()
