"""The outbox in Django, on PostgreSQL, MySQL and SQLite."""

from __future__ import annotations

import asyncio
import io
import itertools
from collections.abc import Callable, Iterator
from typing import Any

import project_tasks as tasks
import pytest
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.db import DatabaseError, connection, connections, transaction
from django.tasks import TaskResultStatus, default_task_backend
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.test import TestCase, override_settings
from shop.models import Order
from shop.tasks import charge, place_order

import pinfold
import pinfold.django
from pinfold.django import submit_on_commit
from pinfold.testing import eager, recording

Until = Callable[[Callable[[], object]], Any]
Configure = Callable[..., pinfold.App]

_numbers = itertools.count()


@pytest.fixture
def alias(request: pytest.FixtureRequest) -> str:
    if request.param == "mysql":
        request.getfixturevalue("mysql")
    connections.close_all()
    call_command("migrate", "pinfold", database=request.param, verbosity=0)
    return str(request.param)


@pytest.fixture
def configure() -> Iterator[Configure]:
    """Provides a function that sets `PINFOLD_OUTBOX`, and returns the App of a new queue."""
    overrides: list[Any] = []
    apps: list[pinfold.App] = []

    def configure(value: object, **others: object) -> pinfold.App:
        backend = settings.TASKS["default"] | {"OPTIONS": {"root": f"/rows-{next(_numbers)}"}}
        changed = settings.TASKS | {"default": backend}
        overrides.append(override_settings(PINFOLD_OUTBOX=value, TASKS=changed, **others))
        overrides[-1].enable()
        apps.append(default_task_backend.app)
        return apps[-1]

    # Another test may have restarted the database.
    connections.close_all()
    yield configure
    for app in apps:
        app.close()
    for override in reversed(overrides):
        override.disable()


def count_rows(alias: str, app: pinfold.App) -> int:
    with connections[alias].cursor() as cursor:
        cursor.execute("SELECT count(*) FROM pinfold_outbox WHERE queue = %s", [app.root])
        return int(cursor.fetchone()[0])


DATABASES = pytest.mark.parametrize("alias", ["default", "mysql", "sqlite"], indirect=True)


@DATABASES
def test_commit_gives_one_job(alias: str, configure: Configure, until: Until) -> None:
    app = configure([alias])
    note = app.remote("note")
    with transaction.atomic(alias):
        note.submit_in(connections[alias], "rolled back")
        transaction.set_rollback(True, alias)
    with transaction.atomic(alias):
        submit_on_commit(note, "kept %s 😀")
        with transaction.atomic(alias):
            submit_on_commit(note, "in a savepoint")
            transaction.set_rollback(True, alias)
        assert (count_rows(alias, app), app.jobs()) == (1, [])
    submit_on_commit(note, "autocommit")
    transaction.set_autocommit(False, alias)
    for value, end in (("lost", transaction.rollback), ("manual", transaction.commit)):
        submit_on_commit(note, value)
        end(alias)
    transaction.set_autocommit(True, alias)
    until(lambda: count_rows(alias, app) == 0)
    assert sorted(job.args[0] for job in app.jobs()) == ["autocommit", "kept %s 😀", "manual"]


@DATABASES
def test_result_follows_the_row_and_then_the_job(
    alias: str, configure: Configure, until: Until
) -> None:
    app, enqueued = configure([alias]), []

    def record(task_result: Any, **_: object) -> None:
        enqueued.append(task_result.id)

    task_enqueued.connect(record)
    with transaction.atomic(alias):
        kept = tasks.echo.using(priority=4).enqueue(1, name="x")
        with transaction.atomic(alias):
            discarded = tasks.echo.enqueue()
            transaction.set_rollback(True, alias)
        assert enqueued == []
        # This leaves the row to the worker.
        app.close()
    assert (enqueued, count_rows(alias, app)) == ([kept.id], 1)
    assert tasks.echo.get_result(kept.id) == kept
    with pytest.raises(TaskResultDoesNotExist):
        discarded.refresh()
    with app.worker():
        until(lambda: kept.refresh() or kept.is_finished)
    assert kept.return_value == [[1], {"name": "x"}]


def test_keys_arrive_as_they_were_enqueued(configure: Configure, until: Until) -> None:
    app = configure(None)
    result = tasks.sum_keys.enqueue({7: "a", 8: "b"})
    with app.worker():
        until(lambda: result.refresh() or result.is_finished)
    assert result.return_value == 15


def test_result_of_an_unusable_row_has_failed(configure: Configure) -> None:
    configure(True)
    with transaction.atomic(), connection.cursor() as cursor:
        result = tasks.echo.enqueue()
        cursor.execute("UPDATE pinfold_outbox SET error = 'too large' WHERE id = %s", [result.id])
    result.refresh()
    assert (result.status, result.errors[0].traceback) == (TaskResultStatus.FAILED, "too large")


@pytest.mark.parametrize("alias", ["sqlite"], indirect=True)
def test_row_goes_to_the_database_with_the_transaction(
    alias: str, configure: Configure, until: Until
) -> None:
    app = configure(["default", alias])
    with transaction.atomic(alias):
        second = tasks.echo.enqueue("second")
        with transaction.atomic():
            first = tasks.echo.enqueue("first")
            app.close()
        # The row joins the last transaction that is open.
        assert (count_rows("default", app), count_rows(alias, app)) == (0, 2)
        with transaction.atomic():
            tasks.echo.enqueue("rolled back in the inner database")
            transaction.set_rollback(True)
        assert count_rows(alias, app) == 2
        app.close()
    transaction.set_autocommit(False, "other")
    manual = tasks.echo.enqueue("rolled back by hand in a database without an outbox")
    transaction.rollback("other")
    transaction.set_autocommit(True, "other")
    with transaction.atomic("other"):
        unlisted = tasks.echo.enqueue("rolled back in a database without an outbox")
        with pytest.raises(RuntimeError, match="no outbox in this database"):
            app.remote("note").submit_in(connections["other"])
        transaction.set_rollback(True, "other")
    with transaction.atomic("other"):
        later = tasks.echo.enqueue("committed in a database without an outbox")
    with app.worker():
        for result in (first, second, later):
            until(lambda result=result: result.refresh() or result.is_finished)
    for result in (unlisted, manual):
        with pytest.raises(TaskResultDoesNotExist):
            result.refresh()


@pytest.mark.parametrize("alias", ["default"], indirect=True)
def test_failed_insert_into_the_last_transaction_raises(alias: str, configure: Configure) -> None:
    configure([alias])
    with pytest.raises(DatabaseError, match="read-only"), transaction.atomic():
        connection.cursor().execute("SET TRANSACTION READ ONLY")
        with transaction.atomic("other"):
            tasks.echo.enqueue("refused")


@pytest.mark.parametrize("alias", ["default"], indirect=True)
def test_failed_callback_does_not_discard_the_row(alias: str, configure: Configure) -> None:
    app = configure([alias])
    with transaction.atomic(), pytest.raises(ZeroDivisionError), transaction.atomic("other"):
        transaction.on_commit(lambda: 1 / 0, "other")
        tasks.echo.enqueue("committed")
    assert count_rows("default", app) == 1


@pytest.mark.parametrize("alias", ["default"], indirect=True)
def test_idle_database_without_autocommit_delays_no_row(
    alias: str, configure: Configure, monkeypatch: pytest.MonkeyPatch
) -> None:
    app = configure([alias])
    monkeypatch.setitem(connections["other"].settings_dict, "AUTOCOMMIT", False)
    transaction.set_autocommit(False, "other")
    with transaction.atomic():
        tasks.echo.enqueue("committed")
    rows = count_rows("default", app)
    transaction.set_autocommit(True, "other")
    assert rows == 1


@pytest.mark.parametrize("alias", ["default"], indirect=True)
def test_setting_keeps_submit_once(alias: str, configure: Configure) -> None:
    app = configure([alias])
    bill = app.remote("bill")

    @app.task(submit_once=True, initial_backoff=0.001)
    def bill_all() -> None:
        with transaction.atomic():
            submit_on_commit(bill, 1)
        if pinfold.current_task().attempt == 1:
            raise ConnectionError

    with app.worker():
        bill_all.submit().result()
    assert (len(app.jobs(task="bill")), count_rows(alias, app)) == (1, 0)


@pytest.mark.parametrize("alias", ["default"], indirect=True)
def test_coroutine_can_enqueue(alias: str, configure: Configure, until: Until) -> None:
    async def enqueue() -> Any:
        return tasks.echo.enqueue("from a coroutine")

    with configure([alias]).worker():
        result = asyncio.run(enqueue())
        until(lambda: result.refresh() or result.is_finished)


def test_example_uses_the_outbox_without_a_setting(
    configure: Configure, work: Any, until: Until
) -> None:
    app = configure(None)
    with transaction.atomic():
        id = place_order()
        savepoint = connection.savepoint()
        tasks.echo.enqueue("rolled back by hand")
        connection.savepoint_rollback(savepoint)
        app.close()
    assert count_rows("default", app) == 1
    with work("pinfold.django:app", OUTBOX_ROOT=app.root):
        until(lambda: charge.get_result(id).is_finished)
    assert Order.objects.latest("pk").is_paid


class WithoutPinfold:
    def allow_migrate(self, _alias: str, label: str, **_: object) -> bool:
        return label != "pinfold"


@pytest.mark.parametrize(
    "changes", [{"INSTALLED_APPS": ["shop"]}, {"DATABASE_ROUTERS": [WithoutPinfold()]}]
)
def test_project_without_the_table_stores_its_jobs_after_the_commit(
    configure: Configure, changes: dict[str, Any]
) -> None:
    app = configure(None, **changes)
    with transaction.atomic():
        tasks.echo.enqueue()
        assert count_rows("default", app) == 0
    assert len(app.jobs()) == 1


@DATABASES
def test_migration_can_be_shown_and_reversed(alias: str, configure: Configure) -> None:
    configure([alias])
    call_command("sqlmigrate", "pinfold", "0001", database=alias, stdout=(sql := io.StringIO()))
    assert "CREATE TABLE" in sql.getvalue()
    call_command("migrate", "pinfold", "zero", database=alias, verbosity=0)
    try:
        with pytest.raises(RuntimeError, match="migrate"), transaction.atomic(alias):
            tasks.echo.enqueue()
    finally:
        call_command("migrate", "pinfold", database=alias, verbosity=0)


def test_mistakes_in_the_settings_are_named(configure: Configure) -> None:
    for value in ("default", ["defualt"]):
        with pytest.raises(ImproperlyConfigured, match="PINFOLD_OUTBOX is"):
            configure(value)
    configure(True)
    app = pinfold.App("/not-set-up")
    with pytest.raises(ImproperlyConfigured, match=r"pinfold\.django\.setup"):
        submit_on_commit(app.remote("note"))
    pinfold.django.setup(app)
    with recording(app) as jobs:
        submit_on_commit(app.remote("note"))
    assert len(jobs) == 1


def test_eager_job_runs_at_the_commit(configure: Configure) -> None:
    app = configure(True)
    with transaction.atomic(), eager(app) as jobs:
        with TestCase.captureOnCommitCallbacks(execute=True):
            id = place_order()
            with transaction.atomic():
                place_order()
                transaction.set_rollback(True)
            assert not jobs
        assert (len(jobs), charge.get_result(id).return_value, count_rows("default", app)) == (
            1,
            1,
            0,
        )
        transaction.set_rollback(True)
