"""A Django project that uses an App. Unlike the task backend, this works from Django 4.2."""

import itertools
from contextlib import closing

import django
import pytest
from django.conf import settings
from django.core.management import call_command
from django.db import connections, transaction
from django.test import TestCase, override_settings
from shipping import tasks as shipping
from shop.models import Order

import pinfold
import pinfold.django
from pinfold.django import submit_on_commit
from pinfold.testing import eager

_numbers = itertools.count()


@pytest.fixture(autouse=True, scope="module")
def _reconnect():
    """Closes the connections, because another test may have restarted the database."""
    connections.close_all()


@pytest.fixture(params=["default", "mysql", "sqlite"])
def alias(request):
    if request.param == "mysql":
        request.getfixturevalue("mysql")
    call_command("migrate", "pinfold", database=request.param, verbosity=0)
    return request.param


@pytest.fixture
def app():
    with closing(pinfold.App(f"/django-app-{next(_numbers)}")) as app:
        yield app


def count_rows(alias, app):
    with connections[alias].cursor() as cursor:
        cursor.execute("SELECT count(*) FROM pinfold_outbox WHERE queue = %s", [app.root])
        return cursor.fetchone()[0]


@pytest.mark.parametrize("has_outbox", [False, True])
def test_only_committed_transactions_give_jobs(app, alias, has_outbox, until):
    with override_settings(PINFOLD_OUTBOX=[alias] if has_outbox else False):
        pinfold.django.setup(app)
        note = app.remote("note")

        with transaction.atomic(alias):
            submit_on_commit(note, "rolled back")
            transaction.set_rollback(True, alias)

        with transaction.atomic(alias):
            submit_on_commit(note, "atomic")
            with transaction.atomic(alias):
                submit_on_commit(note, "in a savepoint")
                transaction.set_rollback(True, alias)
            assert (count_rows(alias, app), app.jobs()) == (int(has_outbox), [])

        submit_on_commit(note, "autocommit")
        until(lambda: count_rows(alias, app) == 0)
    assert sorted(job.args[0] for job in app.jobs()) == ["atomic", "autocommit"]


@pytest.mark.parametrize("is_set_up", [False, True])
def test_installed_outbox_serves_an_app_that_is_set_up(app, is_set_up, until):
    with override_settings():
        del settings.PINFOLD_OUTBOX
        if is_set_up:
            pinfold.django.setup(app)
        with transaction.atomic():
            submit_on_commit(app.remote("note"))
            assert (count_rows("default", app), app.jobs()) == (int(is_set_up), [])
        until(lambda: count_rows("default", app) == 0)
    assert len(app.jobs()) == 1


@pytest.mark.parametrize("has_outbox", [False, True])
def test_job_waits_for_a_manual_commit_in_a_second_database(app, has_outbox, until):
    with override_settings(PINFOLD_OUTBOX=has_outbox):
        pinfold.django.setup(app)
        transaction.set_autocommit(False, "other")
        for value, end in (("lost", transaction.rollback), ("kept", transaction.commit)):
            with transaction.atomic("other"), transaction.atomic():
                submit_on_commit(app.remote("note"), value)
            assert (count_rows("default", app), app.jobs()) == (0, [])
            end("other")
        transaction.set_autocommit(True, "other")
        until(lambda: count_rows("default", app) == 0)
    assert [job.args[0] for job in app.jobs()] == ["kept"]


@pytest.fixture
def refused_task(app):
    """Returns a task whose queue is full."""
    with closing(pinfold.App(f"{app.root}-full", max_waiting=1)) as full:
        full.remote("note").submit()
        yield full.remote("note")


def test_first_lost_job_is_raised_and_each_is_logged(app, refused_task, caplog):
    called = []
    with pytest.raises(pinfold.QueueFullError) as raised, transaction.atomic():
        order = Order.objects.create()
        submit_on_commit(refused_task, 1)
        submit_on_commit(refused_task, 2)
        submit_on_commit(app.remote("note"), "kept")
        transaction.on_commit(lambda: called.append(True))
    first, second = (record.exc_info[1] for record in caplog.records)
    assert raised.value is first is not second
    assert called
    assert Order.objects.filter(pk=order.pk).exists()

    with transaction.atomic():
        submit_on_commit(app.remote("note"), "next")
    assert [job.args[0] for job in app.jobs()] == ["kept", "next"]


def test_lost_job_is_logged_if_a_later_callback_raises(refused_task, caplog):
    with pytest.raises(ZeroDivisionError), transaction.atomic():
        submit_on_commit(refused_task)
        transaction.on_commit(lambda: 1 / 0)
    assert [record.exc_info[0] for record in caplog.records] == [pinfold.QueueFullError]


def test_manual_commit_raises_after_storing_its_other_jobs(app, refused_task):
    transaction.set_autocommit(False)
    try:
        with transaction.atomic():
            submit_on_commit(refused_task)
            submit_on_commit(app.remote("note"), "kept")
        with pytest.raises(pinfold.QueueFullError):
            transaction.commit()
    finally:
        transaction.set_autocommit(True)
    assert [job.args[0] for job in app.jobs()] == ["kept"]


def test_pinfold_work_finds_the_tasks_and_relays_the_outbox(work, until):
    Order.objects.all().delete()
    with override_settings(PINFOLD_OUTBOX=None), closing(pinfold.App(shipping.app.root)) as caller:
        pinfold.django.setup(caller)
        with transaction.atomic():
            submit_on_commit(caller.remote(shipping.ship.name), Order.objects.create().pk)
            # This leaves the row to the worker.
            caller.close()
    assert count_rows("default", caller) == 1

    with work("jobs:app", OUTBOX_ROOT=caller.root):
        until(lambda: Order.objects.get().is_shipped and count_rows("default", caller) == 0)


def test_async_task_can_query_the_database(app):
    pinfold.django.setup(app)

    @app.task
    async def count_orders() -> int:
        return await Order.objects.acount()

    with app.worker():
        assert count_orders.submit().result() == Order.objects.count()


def test_project_passes_the_checks_and_needs_no_further_migration():
    call_command("check", fail_level="ERROR")
    call_command("makemigrations", "pinfold", check=True, dry_run=True)


class TestInTestCase(TestCase):
    def test_eager_job_runs_with_the_captured_callbacks(self):
        with eager(shipping.app), self.captureOnCommitCallbacks(execute=True):
            shipping.place_order()
        assert Order.objects.latest("pk").is_shipped


if django.VERSION < (6, 0):

    @pytest.mark.parametrize("name", ["Backend", "app"])
    def test_task_backend_names_its_minimum_in_an_import_error(name):
        with pytest.raises(ImportError, match=rf"{name} needs Django 6\.0 or later.*\.setup"):
            getattr(pinfold.django, name)
