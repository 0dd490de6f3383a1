"""Tests builds.py with a real server and worker."""

import importlib
from collections.abc import Callable
from pathlib import Path

import pytest

import pinfold

TIMEOUT = 60


def test_newer_build_cancels_the_older_one(
    pinfold_worker: Callable[[pinfold.App], object],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("LOG_DIR", str(tmp_path))
    builds = importlib.import_module("builds")
    pinfold_worker(builds.app)
    builds.compile_file.pause()
    older = builds.start_build("main", "r1")
    next(counts for counts in older.watch_workflow(TIMEOUT) if counts.blocked)

    newer = builds.start_build("main", "r2")
    builds.compile_file.resume()
    builds.show_progress(newer)
    assert capsys.readouterr().out.endswith(f"[{'#' * 20}] 5 of 5\n")
    assert newer.result(TIMEOUT) == "r2/lexer.c.o r2/main.c.o r2/parser.c.o"
    assert older.workflow().cancelled == 5

    [part, *_] = builds.app.jobs("done", "compile_file", workflow=newer)
    assert (tmp_path / f"{part.id}-1.log").read_text() == "compiling lexer.c at r2\nno warnings\n"
    assert len(list(tmp_path.iterdir())) == 3
