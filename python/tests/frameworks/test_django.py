"""The backend for Django's task framework, and Django projects that use an App."""

import asyncio
import decimal
import math
import os
import subprocess
import sys
from contextlib import suppress
from datetime import timedelta

import project_settings
import project_tasks as tasks
import pytest
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, connections, transaction
from django.db.backends.signals import connection_created
from django.tasks import TaskResultStatus, default_task_backend, task_backends
from django.tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.test import TestCase, override_settings
from django.utils import timezone
from shipping import tasks as shipping
from shop import tests as shop_tests
from shop.models import Order
from shop.tasks import charge, place_order

import pinfold.django
from pinfold.django._project import manage_connections
from pinfold.testing import eager, recording

APP = "pinfold.django:app"


class RollbackError(Exception):
    pass


@pytest.fixture
def finish(until):
    def finish(result):
        until(lambda: result.refresh() or result.is_finished)
        return result

    return finish


@pytest.fixture(scope="class")
def signals(work, tmp_path_factory):
    """Runs a worker, and returns the directory in which it records the signals of each job."""
    directory = tmp_path_factory.mktemp("signals")
    with work(APP, SIGNAL_DIRECTORY=str(directory)):
        yield directory


@pytest.mark.usefixtures("signals")
class TestWithWorker:
    def test_result_describes_the_call_after_it_has_succeeded(self, finish):
        before = timezone.now() - timedelta(seconds=1)
        task = tasks.echo.using(priority=-7, queue_name="mail", run_after=before)
        result = finish(task.enqueue((1, 2), "x" * 100_000, name=None))
        found = tasks.echo.get_result(result.id)
        assert found == result
        assert (found.task, found.backend, found.errors) == (task, "default", [])
        assert (found.args, found.kwargs) == ([[1, 2], "x" * 100_000], {"name": None})
        assert found.return_value == [found.args, found.kwargs]
        assert before < found.enqueued_at <= found.finished_at
        assert before < found.started_at == found.last_attempted_at <= found.finished_at
        assert found.attempts == len(list(filter(None, found.worker_ids))) == 1

    def test_annotations_convert_nothing_and_arguments_stay_as_submitted(self, finish):
        result = finish(tasks.drain.enqueue([1, 1]))
        assert (result.return_value, tasks.drain.get_result(result.id).args) == (2, [[1, 1]])

    def test_running_job_has_no_return_value(self, finish, until, tmp_path):
        result = tasks.wait_for_file.enqueue(str(tmp_path / "go"))
        until(lambda: result.refresh() or result.status == TaskResultStatus.RUNNING)
        assert (result.attempts, result.finished_at) == (1, None)
        with pytest.raises(ValueError, match="not finished"):
            _ = result.return_value
        (tmp_path / "go").touch()
        assert finish(result).return_value is None

    def test_context_and_signals_follow_the_attempts(self, finish, signals):
        result = finish(tasks.succeed_on_second_attempt.using(priority=3).enqueue())
        assert (result.return_value, result.attempts) == ([2, result.id, "RUNNING", 3], 2)
        assert (signals / result.id).read_text().split() == ["RUNNING", "RUNNING", "SUCCESSFUL"]

    def test_failed_job_has_the_class_and_traceback_of_its_exception(self, finish, signals):
        result = finish(tasks.fail.enqueue())
        assert (result.status, result.attempts) == (TaskResultStatus.FAILED, 5)
        assert result.errors[-1].exception_class is decimal.DivisionByZero
        assert "no rate" in result.errors[-1].traceback
        assert (signals / result.id).read_text().split() == ["RUNNING"] * 5 + ["FAILED"]
        assert finish(tasks.return_object.enqueue()).errors[-1].exception_class is TypeError

    def test_result_that_cannot_be_stored_is_signalled_as_a_failure(self, finish, signals):
        result = finish(tasks.repeat.enqueue(1_000_000))
        assert result.status == TaskResultStatus.FAILED
        assert (signals / result.id).read_text().split() == ["RUNNING", "FAILED"]

    def test_job_does_not_start_before_run_after(self, finish):
        due = timezone.now() + timedelta(seconds=0.5)
        assert finish(tasks.now.using(run_after=due).enqueue()).return_value >= due.timestamp()

    def test_async_task_can_query_the_database(self, finish):
        result = finish(asyncio.run(tasks.count_orders.aenqueue()))
        found = asyncio.run(tasks.count_orders.aget_result(result.id))
        assert found.return_value == [1, Order.objects.count()]

    def test_decorator_may_supply_a_parameter(self, finish):
        assert finish(tasks.label.enqueue(3)).return_value == "3 EUR"
        assert finish(tasks.label.enqueue(amount=3, currency="CHF")).return_value == "3 CHF"
        with pytest.raises(TypeError, match="amuont"):
            tasks.label.enqueue(amuont=3)

    def test_task_may_have_another_name_than_its_function(self, finish):
        assert finish(tasks.double_later.enqueue(2)).return_value == 4

    def test_task_of_another_backend_can_be_sent_here(self, finish):
        result = finish(tasks.immediate_by_default.using(backend="default").enqueue())
        assert result.return_value != os.getpid()

    def test_job_is_stored_only_when_its_transaction_commits(self, finish):
        enqueued = []

        def record(task_result, **_):
            enqueued.append(task_result.id)

        task_enqueued.connect(record)
        with transaction.atomic():
            kept = tasks.echo.enqueue("kept")
            with suppress(RollbackError), transaction.atomic():
                discarded = tasks.echo.enqueue("discarded")
                raise RollbackError
            assert (enqueued, kept.enqueued_at) == ([], None)
        assert enqueued == [kept.id]
        assert finish(kept).status == TaskResultStatus.SUCCESSFUL
        with pytest.raises(TaskResultDoesNotExist):
            discarded.refresh()


def test_invalid_calls_and_lookups_fail_in_the_caller():
    with pytest.raises(TypeError, match="Unsupported type"):
        tasks.echo.enqueue(object())
    with pytest.raises(TypeError, match="order_id"):
        charge.enqueue()
    for result_id in ["", "../tasks", "0" * 32]:
        with pytest.raises(TaskResultDoesNotExist):
            default_task_backend.get_result(result_id)
    result = tasks.echo.using(run_after=timezone.now() + timedelta(days=1)).enqueue()
    with pytest.raises(TaskResultMismatch):
        charge.get_result(result.id)
    result.refresh()
    assert (result.status, result.attempts, result.started_at) == (TaskResultStatus.READY, 0, None)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"rot": "/shop"}, "no option 'rot'"),
        ({"task_options": {"max_attempts": 0}}, "max_attempts"),
        ({"task_defaults": {"submit_once": True}}, "submit_once cannot apply"),
        ({"worker_queues": ["mial"]}, "'mial', which is not in QUEUES"),
    ],
)
def test_invalid_option_is_named(options, message):
    with pytest.raises(ImproperlyConfigured, match=rf"TASKS\['other'\].*{message}"):
        pinfold.django.Backend("other", {"OPTIONS": options})


@pytest.mark.parametrize("where", ["task_defaults", "task_options"])
def test_unlisted_exception_finishes_an_unlimited_job(where):
    options = {where: {"max_attempts": math.inf, "retry_on": OSError}}
    backend = {"BACKEND": "pinfold.django.Backend", "OPTIONS": options}
    with override_settings(TASKS=project_settings.TASKS | {where: backend}):
        app, seen = task_backends[where].app, []

        @app.middleware
        def audit(task):
            seen.append((task.args, (yield)))

        def on_finished(task_result, **_):
            seen.append((task_result.status, task_result.attempts))

        task_finished.connect(on_finished)
        with eager(app):
            tasks.divide.using(backend=where).enqueue(6, 3)
            tasks.divide.using(backend=where).enqueue(6, 0)
        task_finished.disconnect(on_finished)
    assert seen == [("SUCCESSFUL", 1), ((6, 3), 2), ("FAILED", 1)]


def test_result_that_only_fits_without_labels_is_stored(work, finish):
    result = tasks.list_statuses.enqueue("x" * 600_000)
    with work(APP):
        assert finish(result).return_value == [200, "GET"] * 10_000


def test_worker_runs_its_own_queues_in_order_of_priority(work, finish):
    mail = tasks.mail.enqueue()
    results = [tasks.now.using(priority=priority).enqueue() for priority in (-100, 0, 100)]
    with work(APP, "--concurrency", "1", WORKER_QUEUES="default"):
        times = [finish(result).return_value for result in results]
    assert times == sorted(times, reverse=True)
    mail.refresh()
    assert mail.status == TaskResultStatus.READY
    with work(APP, WORKER_QUEUES="mail"):
        assert finish(mail).return_value == "sent"


def test_stopped_attempt_is_not_signalled_as_finished(work, until, finish, tmp_path):
    results = [tasks.outlast_worker.enqueue(fails) for fails in (False, True)]
    files = [tmp_path / result.id for result in results]
    with work(APP, "--concurrency", "2", "--grace", "10ms", SIGNAL_DIRECTORY=str(tmp_path)):
        until(lambda: all(file.exists() for file in files))
    assert [file.read_text().split() for file in files] == [["RUNNING"]] * 2
    with work(APP):
        assert {finish(result).status for result in results} == {TaskResultStatus.SUCCESSFUL}


def test_every_job_completes_although_the_database_restarts(work, postgres, finish, until):
    Order.objects.all().delete()
    ids = [place_order() for _ in range(200)]
    with work(APP):
        until(lambda: Order.objects.filter(is_paid=True).count() >= 50)
        postgres.restart()
        connection.close()
        assert [finish(charge.get_result(id)).return_value for id in ids] == [1] * 200


def test_connection_that_broke_between_jobs_costs_no_attempt(work, postgres, finish):
    with work(APP, "--concurrency", "1", QUERY_IN_MIDDLEWARE="1"):
        finish(tasks.attempt_of_query.enqueue())
        finish(tasks.count_orders.enqueue())
        postgres.restart()
        connection.close()
        assert finish(tasks.attempt_of_query.enqueue()).return_value == 1
        assert finish(tasks.count_orders.enqueue()).return_value[0] == 1


def test_app_submits_only_for_committed_transactions(work, until, postgres):
    Order.objects.all().delete()
    with suppress(RollbackError), transaction.atomic():
        shipping.place_order()
        raise RollbackError
    with transaction.atomic(), pytest.raises(TypeError, match="order_id"):
        pinfold.django.submit_on_commit(shipping.ship, "not a number")
    with work("jobs:app", "--concurrency", "1"):
        for count in (1, 2):
            shipping.place_order()
            until(lambda: not Order.objects.filter(is_shipped=False).exists())
            with pinfold.Client(os.environ["PINFOLD_HOSTS"]) as client:
                assert pinfold.TaskQueue(client, shipping.app.root).drain().done == count
            postgres.restart()
            connection.close()


def test_attribute_error_in_the_settings_is_reported(tmp_path):
    (tmp_path / "faulty.py").write_text("import os\nos.enviorn\n")
    command = [sys.executable, "-c", "from pinfold.django import app"]
    variables = os.environ | {"DJANGO_SETTINGS_MODULE": "faulty"}
    process = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True)
    assert "enviorn" in process.stderr.splitlines()[-1]


def test_results_can_be_read_in_the_test_modes():
    with recording(pinfold.django.app):
        waiting = tasks.echo.enqueue(1)
        assert tasks.echo.get_result(waiting.id).status == TaskResultStatus.READY
    with eager(pinfold.django.app):
        done, failed = tasks.echo.enqueue(1), tasks.fail.enqueue()
        done.refresh()
        failed.refresh()
        with pytest.raises(TaskResultDoesNotExist):
            waiting.refresh()
    assert (done.return_value, done.attempts) == ([[1], {}], 1)
    assert (failed.attempts, failed.errors[0].exception_class) == (5, decimal.DivisionByZero)


def test_eager_async_task_runs_in_the_transaction_of_the_test():
    # A worker in the test's process would add the middleware for asynchronous tasks like this.
    pinfold.django.app._load_tasks()
    with transaction.atomic(), eager(pinfold.django.app):
        Order.objects.create()
        with TestCase.captureOnCommitCallbacks(execute=True):
            result = tasks.count_orders.enqueue()
        result.refresh()
        assert result.return_value == [1, Order.objects.count()]
        transaction.set_rollback(True)


def test_eager_job_leaves_the_connection_and_the_query_log_to_its_caller():
    with eager(pinfold.django.app), TestCase().assertNumQueries(2):
        Order.objects.count()
        # The connection has expired, as it always has with the default CONN_MAX_AGE.
        before, connection.close_at = connection.connection, 0
        tasks.attempt_of_query.enqueue()
        assert connection.connection is before


def test_refused_job_raises_after_the_other_callbacks(caplog):
    small, called = tasks.echo.using(backend="small", queue_name="default"), []
    small.enqueue()
    with pytest.raises(pinfold.QueueFullError):
        small.enqueue()
    with pytest.raises(pinfold.QueueFullError), transaction.atomic():
        refused = small.enqueue()
        later = tasks.echo.using(run_after=timezone.now() + timedelta(days=1)).enqueue()
        transaction.on_commit(lambda: called.append(True))
    later.refresh()
    assert (called, refused.status) == ([True], TaskResultStatus.FAILED)
    assert refused.errors[0].exception_class is pinfold.QueueFullError
    assert [(it.levelname, it.exc_info[0]) for it in caplog.records] == [
        ("ERROR", pinfold.QueueFullError)
    ]


def test_job_waits_for_the_transactions_of_all_databases():
    with recording(pinfold.django.app) as jobs:
        with transaction.atomic("other"):
            with transaction.atomic():
                tasks.echo.enqueue()
            assert not jobs
        assert len(jobs) == 1


def test_job_is_stored_by_a_manual_commit():
    with recording(pinfold.django.app) as jobs:
        transaction.set_autocommit(False)
        try:
            for value, end in (("lost", transaction.rollback), ("kept", transaction.commit)):
                with transaction.atomic():
                    tasks.echo.enqueue(value)
                assert not jobs
                end()
            assert [job.args for job in jobs] == [("kept",)]
        finally:
            transaction.set_autocommit(True)
        assert len(jobs) == 1


def test_signals_of_an_eager_job_are_in_order_and_agree_on_its_time():
    seen = []

    def record(signal, task_result, **_):
        seen.append((signal, task_result.enqueued_at))

    signals = [task_enqueued, task_started, task_finished]
    for signal in signals:
        signal.connect(record)
    with eager(pinfold.django.app):
        result = tasks.echo.enqueue()
        enqueued_at = result.enqueued_at
        result.refresh()
    assert seen == [(signal, enqueued_at) for signal in signals]
    assert result.enqueued_at == enqueued_at


def test_message_or_note_does_not_change_the_class_of_an_error():
    with eager(pinfold.django.app):
        result = tasks.fail_confusingly.enqueue()
        result.refresh()
    assert result.errors[0].exception_class is tasks.MineError


def test_worker_in_this_process_closes_only_the_connections_of_its_jobs():
    app, opened = pinfold.App("/connections"), []
    manage_connections(app)
    query = app.task(lambda: Order.objects.count(), name="query")

    def record(connection, **_):
        opened.append(connection)

    Order.objects.count()
    connection_created.connect(record)
    with app.worker():
        query.submit().result()
    app.close()
    assert [each.connection for each in opened] == [None]
    assert connections["default"].connection is not None


class TestTwoDatabases(TestCase):
    databases = frozenset({"default", "other"})

    def test_callbacks_of_one_database_store_the_jobs(self):
        with recording(pinfold.django.app) as jobs, self.captureOnCommitCallbacks(execute=True):
            tasks.echo.enqueue()
            place_order()
        assert len(jobs) == 2


class TestExample(shop_tests.OrderTests):
    pass
