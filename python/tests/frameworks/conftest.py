"""The databases, a Pinfold server and the example projects, for one test session."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import django
import pytest
from databases import MariaDb, MySql, Postgres

import pinfold

HERE = Path(__file__).parent
EXAMPLES = HERE.parents[2] / "examples/frameworks"
HAS_TASK_FRAMEWORK = django.VERSION >= (6, 0)

collect_ignore = [] if HAS_TASK_FRAMEWORK else ["test_django.py", "test_outbox_django.py"]


def django_project(directory):
    """Returns the Django example. Before Django 6.0, copies the part that uses an App."""
    if HAS_TASK_FRAMEWORK:
        return EXAMPLES / "django"
    project = shutil.copytree(EXAMPLES / "django", directory / "django-project")
    (project / "shop/tasks.py").unlink()
    return project


def pytest_configure(config):
    """Starts the servers before the test modules import the projects."""
    config.postgres = Postgres()
    config.add_cleanup(config.postgres.stop)
    config.mysql = MySql()
    config.add_cleanup(config.mysql.stop)
    files = tempfile.TemporaryDirectory(prefix="pinfold-frameworks-")
    config.add_cleanup(files.cleanup)
    server = pinfold.Server().start()
    config.add_cleanup(server.stop)
    projects = [django_project(Path(files.name)), EXAMPLES / "fastapi", EXAMPLES / "sqlalchemy"]
    paths = [str(path) for path in (HERE, *projects)]
    sys.path[:0] = paths
    os.environ.update(
        DATABASE_URL="postgresql+psycopg://",
        DJANGO_SETTINGS_MODULE="project_settings",
        MYSQL_UNIX_PORT=str(config.mysql.socket),
        PGDATABASE="postgres",
        PGHOST=str(config.postgres.directory),
        PGUSER="postgres",
        PINFOLD_HOSTS=server.address,
        PINFOLD_PYTHON=sys.executable,
        PYTHONPATH=os.pathsep.join([*paths, os.environ.get("PYTHONPATH", "")]),
        SQLITE_FILE=str(Path(files.name) / "shop.db"),
    )
    from django.core.management import call_command

    django.setup()
    call_command("migrate", run_syncdb=True, verbosity=0)


@pytest.fixture
def postgres(request):
    return request.config.postgres


@pytest.fixture(scope="session")
def mysql(request: pytest.FixtureRequest) -> MySql:
    request.config.mysql.start()
    return request.config.mysql


@pytest.fixture(scope="session")
def mariadb() -> Iterator[MariaDb]:
    server = MariaDb()
    try:
        server.start()
        yield server
    finally:
        server.stop()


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
