"""A PostgreSQL server, a Pinfold server and the example projects, for one test session."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

import pinfold

HERE = Path(__file__).parent
EXAMPLES = HERE.parents[2] / "examples/frameworks"
PATHS = [str(HERE), str(EXAMPLES / "django"), str(EXAMPLES / "fastapi")]


class Postgres:
    """A server that listens only on a Unix socket in its own directory."""

    def __init__(self):
        self.directory = Path(tempfile.mkdtemp(prefix="pinfold-pg-"))
        self._run("initdb", "--username=postgres", "--auth=trust", "--no-sync")
        self._start("start")

    def _run(self, *command):
        # PostgreSQL refuses to run as root.
        user = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
        variables = os.environ | {"PGDATA": str(self.directory / "data")}
        subprocess.run([*user, *command], env=variables, check=True, stdout=subprocess.DEVNULL)

    def restart(self):
        self._start("restart")

    def _start(self, verb):
        options = f"-c listen_addresses= -c fsync=off -k {self.directory}"
        self._run("pg_ctl", verb, "-m", "fast", "-o", options, "-l", self.directory / "log")

    def stop(self):
        self._run("pg_ctl", "stop", "-m", "immediate")
        shutil.rmtree(self.directory)


def pytest_configure(config):
    """Starts the servers before the test modules import the projects."""
    config.postgres = Postgres()
    config.add_cleanup(config.postgres.stop)
    server = pinfold.Server().start()
    config.add_cleanup(server.stop)
    sys.path[:0] = PATHS
    os.environ.update(
        DATABASE_URL="postgresql+psycopg://",
        DJANGO_SETTINGS_MODULE="project_settings",
        PGDATABASE="postgres",
        PGHOST=str(config.postgres.directory),
        PGUSER="postgres",
        PINFOLD_HOSTS=server.address,
        PINFOLD_PYTHON=sys.executable,
        PYTHONPATH=os.pathsep.join([*PATHS, os.environ.get("PYTHONPATH", "")]),
    )
    import django
    from django.core.management import call_command

    django.setup()
    call_command("migrate", run_syncdb=True, verbosity=0)


@pytest.fixture
def postgres(request):
    return request.config.postgres


@pytest.fixture(scope="session")
def work():
    """Returns a context manager that runs `pinfold work` and checks its orderly exit."""

    @contextmanager
    def work(target, *options, **variables):
        program = Path(sys.executable).with_name("pinfold")
        command = [program, "work", target, "--processes", "1", *options]
        with subprocess.Popen(command, env=os.environ | variables) as process:
            try:
                yield
            finally:
                process.send_signal(signal.SIGTERM)
        assert process.returncode == 0

    return work


@pytest.fixture(scope="session")
def until():
    """Returns a function that polls a condition. pytest-timeout ends a wait that never finishes."""

    def until(condition):
        while not (value := condition()):
            time.sleep(0.02)
        return value

    return until
