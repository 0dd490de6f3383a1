"""Tests that a task's definition counts for remote jobs, after a rename and on a shard."""

from __future__ import annotations

import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, make_dataclass
from functools import partial
from pathlib import Path

import pytest
from polling import wait_until

import pinfold
from pinfold._app.json_form.serializer import NO_CONVERSIONS
from pinfold._app.shape import describe_shape

PATIENCE = 60.0


@pytest.fixture
def apps(hosts: str) -> Iterator[list[pinfold.App]]:
    apps = [pinfold.App("/shop", hosts), pinfold.App("/shop", hosts, abilities=["gpu"])]
    yield apps
    for app in apps:
        app.close()


def max_attempts(*_: object) -> object:
    return pinfold.current_task().max_attempts


def wait_for_done(app: pinfold.App, task: str, count: int) -> list[object]:
    """Returns the results of a task's jobs, once there are `count` of them."""
    while len(jobs := app.jobs(task=task, state="done")) < count:
        time.sleep(0.02)
    return [app.job(job.id).result() for job in jobs]


def test_none_exempts_a_job_in_the_call_and_in_the_definition(hosts: str) -> None:
    defaults = {"max_attempts": 5}
    with (
        closing(pinfold.App("/shop", hosts, task_defaults=defaults)) as workers,
        closing(pinfold.App("/shop", hosts, task_defaults={"max_attempts": 9})) as api,
    ):
        workers.task(max_attempts, name="defaulted")
        workers.task(max_attempts, name="exempt", max_attempts=None)
        tasks = [
            api.remote("defaulted"),
            api.remote("exempt"),
            api.remote("defaulted").options(max_attempts=None),
        ]
        with workers.worker():
            assert [task.submit().result(PATIENCE) for task in tasks] == [5, 3, 3]


def test_every_way_to_submit_inherits(apps, hosts: str, tmp_path: Path) -> None:
    workers, api = apps
    connect = partial(sqlite3.connect, tmp_path / "shop.db", timeout=PATIENCE)
    workers.outbox(connect).create_table()
    api.outbox(connect)
    workers.task(max_attempts, name="report", max_attempts=7)

    with closing(connect()) as database, database:
        api.remote("report").submit_in(database)
    api.remote("missing", on_failure="report").submit().cancel()
    program = Path(sys.executable).with_name("pinfold")
    shell = [program, "queue", "submit", "/shop", "{}", "--name=report", f"--hosts={hosts}"]
    subprocess.run(shell, check=True, stdout=subprocess.DEVNULL)
    with workers.worker():
        assert wait_for_done(api, "report", 3) == [7] * 3
        api.add_schedule("often", "report", every=0.1)
        assert set(wait_for_done(api, "report", 4)) == {7}


@pytest.mark.extended
def test_failure_job_inherits_no_further_one(apps) -> None:
    def report(_failure: object = None) -> None:
        raise pinfold.Fatal("the mail server is down")

    first = apps[0].task(report, name="first", on_failure="second")
    apps[1].task(report, name="second", on_failure="first")
    with apps[0].worker(), apps[1].worker():
        first.submit()
        wait_until(lambda: apps[0].jobs("failed", "second"))
    assert len(apps[0].jobs()) == 2


@pytest.mark.extended
@pytest.mark.parametrize("options", [{}, {"key_until": "finished"}, {"replace": True}])
def test_current_key_counts_although_a_former_one_has_failed(apps, options) -> None:
    renamed = apps[0].task(max_attempts, name="new", aliases=["old"], key="k", **options)
    apps[1].remote("old", key="k", **options).submit().cancel()
    waiting = apps[1].remote("new", key="k", **options).submit()
    assert renamed.submit().id == waiting.id


def test_job_moves_to_a_worker_with_the_needs_that_it_inherits(apps) -> None:
    plain, able = apps
    plain.task(lambda: "plain", name="render", needs=["gpu"], max_attempts=1)
    able.task(lambda: "gpu", name="render", needs=["gpu"], max_attempts=1)
    with plain.worker():
        job = plain.remote("render").submit()
        while "gpu" not in job.info().waits_for:
            assert job.info().state != "done"
            time.sleep(0.01)
        with able.worker():
            assert job.result(PATIENCE) == "gpu"


@pytest.mark.extended
def test_status_names_an_inherited_limit(apps) -> None:
    workers, api = apps
    started, finishing = threading.Event(), threading.Event()
    task = workers.task(lambda: started.set() or finishing.wait(), name="rebuild", max_running=1)
    with workers.worker():
        task.submit()
        started.wait()
        job = api.remote("rebuild").submit()
        try:
            assert "limit of 1 running" in job.info().waits_for
        finally:
            finishing.set()
        job.result(PATIENCE)


@pytest.mark.extended
def test_worker_warns_once_of_a_function_that_no_job_can_inherit(apps, caplog) -> None:
    workers, api = apps
    workers.task(lambda customer: None, name="sync", max_running=1, limit_key=str)

    @api.remote(name="sync", priority=1)
    def sync(customer: str) -> None:
        raise NotImplementedError

    with workers.worker():
        for job in sync.submit_many([("ann",), ("bob",)]):
            job.result(PATIENCE)
    assert sum("computes with a function" in record.message for record in caplog.records) == 1


def test_relay_finds_a_former_key_and_a_row_that_an_old_relay_refused(apps, tmp_path: Path) -> None:
    old, new = apps
    connect = partial(sqlite3.connect, tmp_path / "shop.db", timeout=PATIENCE)
    new.outbox(connect).create_table()
    old.outbox(connect)
    charge = new.task(lambda order: order, name="billing.charge", aliases=["charge"], key=str)
    new.task(lambda: None, name="mail")
    old.remote("charge", key="17").submit(17)

    with closing(connect()) as database, database:
        old.remote("billing.charge", key="17").submit_in(database, 17)
        old.remote("charge", key="18").submit_in(database, 18)
        old.remote("billing.charge", key="18").submit_in(database, "a later row")
        old.remote("mail").submit_in(database)
        error = 'unknown option "own"; a later release may have written it'
        database.execute("UPDATE pinfold_outbox SET error = ? WHERE task = 'charge'", [error])
        # An App that is still open would relay its own rows after the commit.
        old.close()
    with new.worker():
        wait_for_done(new, "mail", 1)
    assert [job.args for job in new.jobs(task=charge)] == [(17,), (18,)]


@pytest.mark.extended
def test_retry_under_a_former_name_does_not_overwrite_a_later_edit(apps) -> None:
    old, new = apps
    written, started, edited = [], threading.Event(), threading.Event()

    def index(text: str) -> None:
        if not started.is_set():
            started.set()
            edited.wait()
            raise OSError
        written.append(text)

    options = {"key": "page", "replace": True, "initial_backoff": 0}
    first = old.task(index, **options).submit("first")
    renamed = new.task(index, name="search.index", aliases=["index"], **options)
    with new.worker():
        started.wait()
        second = renamed.submit("second")
        edited.set()
        for job in first, second:
            job.result(PATIENCE)
    assert written == ["second"]


def test_job_of_a_shard_waits_for_the_version_that_accepts_it(apps, hosts: str) -> None:
    old, new = apps
    old.task(lambda key: "old", name="store", needs=["s0"])
    store = new.task(lambda key, ttl=0: "new", name="store", needs=["s0"])

    def own(worker, until) -> None:
        def work(shard: str, hold: pinfold.Hold) -> None:
            worker.provide(shard, hold)

        member = pinfold.partitioner(client, "/shards", "member", ["s0"])
        run = threading.Thread(target=member.run, args=(work,))
        run.start()
        try:
            until()
        finally:
            member.stop()
            run.join()

    def wait_for_refusal() -> None:
        while (state := job.info().state) != "delayed":
            assert state != "failed"
            time.sleep(0.01)

    with old.worker() as owner, new.worker() as successor, pinfold.Client(hosts) as client:
        job = store.submit("greeting", ttl=60)
        own(owner, wait_for_refusal)
        own(successor, lambda: job.result(PATIENCE))
    assert job.result() == "new"


@dataclass
class Tree:
    children: list[Tree]


def test_shape_follows_the_fields_and_ignores_defaults() -> None:
    def shape(annotation: object, default: object = None) -> str | None:
        def book(payment=default) -> None: ...

        book.__annotations__ = {"payment": annotation}
        return describe_shape(book, NO_CONVERSIONS)

    first, second = (make_dataclass("Payment", [("amount", int)]) for _ in range(2))
    extended = make_dataclass("Payment", [("amount", int), ("currency", str)])
    assert shape(list[first], object()) == shape(list[second], object()) != shape(list[extended])
    assert shape(Tree) is not None
    assert shape("Unknown") is None
