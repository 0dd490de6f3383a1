"""Tests `pinfold work` with a `sitecustomize` module, which each of its interpreters runs."""

from __future__ import annotations

import sys

import pytest
from supervised import PATIENCE, submitter, supervise

HOOKS = {
    "prints": "import sys\nfor stream in sys.stdout, sys.stderr: print('x' * 200_000, file=stream)",
    "thread": "import threading\nthreading.Thread(target=threading.Event().wait).start()",
    "exit handler": (
        "import atexit, sys, time\n"
        "if 'pinfold._app.child' not in sys.orig_argv: atexit.register(time.sleep, 3600)"
    ),
    "subprocess": (
        "import os\nos.system('while [ -e hooks/sitecustomize.py ]; do sleep 0.1; done &')"
    ),
}


@pytest.fixture
def hook(tmp_path, monkeypatch):
    """Yields the path of the `sitecustomize` module of the test's workers."""
    path = tmp_path / "hooks/sitecustomize.py"
    path.parent.mkdir()
    monkeypatch.setenv("PYTHONPATH", str(path.parent), prepend=":")
    yield path
    # This also ends the hook's subprocesses.
    path.unlink()


@pytest.mark.parametrize("name", HOOKS)
@pytest.mark.extended_except("thread")
def test_worker_starts_and_stops_despite_the_hook(hosts, tmp_path, hook, name):
    hook.write_text(HOOKS[name])
    with supervise(tmp_path, hosts, "-p1", "--grace=1h") as supervisor, submitter(hosts) as app:
        assert app.remote("pid").submit().result(PATIENCE) > 0
        assert supervisor.stop() == 0


@pytest.mark.extended
def test_exit_handler_of_the_hook_runs_in_each_interpreter(hosts, tmp_path, hook):
    hook.write_text(
        "import atexit, os\n"
        "os.mkdir(f'running-{os.getpid()}')\n"
        "atexit.register(os.rmdir, f'running-{os.getpid()}')"
    )
    with supervise(tmp_path, hosts, "-p1") as supervisor, submitter(hosts) as app:
        child = app.remote("pid").submit().result(PATIENCE)
        assert [path.name for path in tmp_path.glob("running-*")] == [f"running-{child}"]
        assert supervisor.stop() == 0


def test_import_error_is_reported_despite_a_thread(hosts, tmp_path, hook):
    hook.write_text(HOOKS["thread"])
    (tmp_path / "tasks.py").write_text("import absent_library")
    with supervise(tmp_path, hosts, "-p1", "--import-timeout=1h") as supervisor:
        assert supervisor.wait() == 125
    assert supervisor.find("No module named 'absent_library'")


def test_failed_hook_is_not_blamed_on_the_package(hosts, tmp_path, hook):
    hook.write_text("raise SystemExit('the agent has no key')")
    with supervise(tmp_path, hosts, "-p1") as supervisor:
        assert supervisor.wait() == 125
    assert f"{sys.executable} failed to start" in supervisor.output
    assert "the agent has no key" in supervisor.output
    assert "not installed" not in supervisor.output
