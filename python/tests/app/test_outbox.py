"""The outbox on SQLite. `tests/frameworks` has the other databases and libraries."""

from __future__ import annotations

import itertools
import multiprocessing
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from polling import wait_until

import pinfold
from pinfold.opentelemetry import instrument
from pinfold.testing import eager, recording

BINDINGS = "SELECT id FROM pinfold_outbox WHERE queue = ''"


class Shop:
    """An application with an outbox, and a connection to its database."""

    def __init__(self, path: Path, hosts: str, table: str = "pinfold_outbox") -> None:
        self.app, self.ran = pinfold.App("/shop", hosts), list[Any]()
        self.connect = partial(sqlite3.connect, path, timeout=60)
        self.outbox = self.app.outbox(self.connect, table=table)
        self.database = self.connect()

        @self.app.task
        def note(value: int | str) -> dict[str, str]:
            self.ran.append(value)
            return dict(pinfold.current_task().metadata)

        self.note = note

    def stored(self) -> list[Any]:
        return [job.args[0] for job in self.app.jobs(limit=1000)]

    def close(self) -> None:
        self.app.close()
        self.database.close()


@pytest.fixture
def shop(tmp_path: Path, hosts: str) -> Iterator[Shop]:
    with closing(Shop(tmp_path / "shop.db", hosts)) as shop:
        shop.outbox.create_table()
        yield shop


@pytest.fixture
def cut_off(tmp_path: Path, shop: Shop) -> Iterator[Shop]:
    """Provides a producer for the database of `shop` that cannot reach a server."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with closing(Shop(tmp_path / "shop.db", f"127.0.0.1:{unused.getsockname()[1]}")) as it:
            yield it


def test_caller_relays_only_what_has_committed(shop: Shop) -> None:
    shop.note.submit_in(shop.database, "rolled back")
    shop.database.rollback()
    with shop.database:
        shop.note.submit_in(shop.database, "first")
        shop.database.execute("SAVEPOINT part")
        shop.note.submit_in(shop.database, "in a savepoint")
        shop.database.execute("ROLLBACK TO part")
        shop.note.submit_in(shop.database.cursor(), "last")
        assert shop.stored() == []
    wait_until(lambda: shop.outbox.stats().rows == 0)
    assert shop.stored() == ["first", "last"]


def test_temporary_server_leaves_the_rows_of_permanent_ones(
    shop: Shop, cut_off: Shop, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with (
        pinfold.Server(data_dir=tmp_path / "data") as server,
        closing(Shop(tmp_path / "shop.db", server.address)) as real,
    ):
        with real.app.worker():
            wait_until(lambda: shop.database.execute(BINDINGS).fetchall())
        with cut_off.database:
            cut_off.note.submit_in(cut_off.database, 1)
        with shop.app.worker():
            wait_until(lambda: "this server is temporary" in caplog.text)
        with real.app.worker():
            wait_until(lambda: real.ran == [1])
    assert shop.stored() == []


def test_time_in_the_table_counts_towards_the_start_deadline(shop: Shop, cut_off: Shop) -> None:
    with cut_off.database:
        cut_off.note.options(schedule_to_start=60).submit_in(cut_off.database, "late")
        cut_off.note.options(schedule_to_start=60, delay=30).submit_in(cut_off.database, "in time")
        cut_off.database.execute("UPDATE pinfold_outbox SET created_ms = created_ms - 61000")
    with shop.app.worker():
        wait_until(lambda: shop.ran and shop.app.jobs("failed"))
        [late] = shop.app.jobs("failed")
        assert (shop.ran, late.cause) == (["in time"], "deadline")
        assert shop.app.job(late.id).retry()
        wait_until(lambda: shop.ran == ["in time", "late"])


@pytest.mark.extended
def test_receipts_make_room_when_another_app_fills_the_server(tmp_path: Path) -> None:
    with (
        pinfold.Server(properties={"pinfold.dataBytes": str(1 << 20)}) as server,
        closing(Shop(tmp_path / "shop.db", server.address)) as shop,
        pinfold.Client(server.address) as client,
    ):
        shop.outbox.create_table()
        with shop.database:
            for value in range(200):
                shop.note.submit_in(shop.database, value)
        with shop.app.worker():
            wait_until(lambda: len(shop.ran) == 200 and shop.outbox.stats().rows == 0)
        with suppress(pinfold.QuotaExceededError):
            for number in itertools.count():
                client.create(f"/filler-{number}", bytes(2_000))
        # No shortage removes the receipts of the last few seconds.
        server.step_clock(6_000)
        with shop.app.worker():
            wait_until(lambda: client.get_all_children_number("/shop/outbox/receipts") < 110)


def test_row_commits_at_once_in_autocommit_mode(shop: Shop) -> None:
    shop.database.isolation_level = None
    shop.note.submit_in(shop.database, 1)
    wait_until(lambda: shop.stored() == [1])


def test_worker_relays_the_rows_of_an_outage_with_their_options(shop: Shop, cut_off: Shop) -> None:
    cut_off.app.on_submit(lambda _, metadata: metadata.update(request="17"))
    shop.app.on_submit(lambda *_: pytest.fail("the relay ran a hook"))
    with cut_off.database as database:
        for value in ("replaced", "kept"):
            cut_off.note.options(key="k", replace=True, delay=3600).submit_in(database, value)
        cut_off.note.submit_in(database, "now")
    stats = shop.outbox.stats()
    assert (stats.rows, stats.failed) == (3, 0)
    assert stats.oldest_age is not None
    with shop.app.worker():
        wait_until(
            lambda: shop.outbox.stats() == pinfold.OutboxStats(rows=0, failed=0, oldest_age=None)
        )
        delayed, now = shop.app.jobs()
        assert shop.app.job(now.id).result() == {"request": "17"}
    assert (delayed.args[0], shop.ran) == ("kept", ["now"])


def test_job_can_depend_on_another(shop: Shop) -> None:
    first = shop.app.task(lambda: 7, name="seven").submit()
    with shop.database:
        shop.note.options(after=[first]).submit_in(shop.database, first.output)
    with shop.app.worker():
        wait_until(lambda: shop.ran == [7])


def test_job_continues_the_trace_of_its_caller(shop: Shop, cut_off: Shop) -> None:
    provider, spans = TracerProvider(shutdown_on_exit=False), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    for each in (shop, cut_off):
        instrument(each.app, tracer_provider=provider)
    with provider.get_tracer("test").start_as_current_span("request"), cut_off.database:
        cut_off.note.submit_in(cut_off.database, 1)
    with shop.app.worker():
        wait_until(lambda: shop.ran)
    finished = spans.get_finished_spans()
    assert [span.name for span in finished] == ["create note", "request", "process note"]
    assert len({span.context.trace_id for span in finished}) == 1


def test_rows_wait_while_the_queue_is_full(shop: Shop) -> None:
    shop.app.pause()
    with shop.app.worker():
        with shop.database:
            for value in range(5):
                shop.note.options(max_waiting=2).submit_in(shop.database, value)
        wait_until(lambda: len(shop.stored()) == 2 and shop.outbox.stats().rows == 3)
        shop.app.resume()
        wait_until(lambda: len(shop.ran) == 5)
    assert sorted(shop.ran) == list(range(5))


def test_unusable_row_is_kept_and_blocks_no_other(shop: Shop, cut_off: Shop) -> None:
    with cut_off.database as database:
        cut_off.note.submit_in(database, 1)
        database.execute("UPDATE pinfold_outbox SET options = 'not JSON'")
        cut_off.note.submit_in(database, 2)
    with shop.app.worker():
        wait_until(lambda: shop.ran and shop.outbox.stats().rows == 0)
    assert (shop.ran, shop.outbox.stats().failed) == ([2], 1)
    assert shop.database.execute("SELECT error FROM pinfold_outbox").fetchone()[0]


def test_relay_outlasts_a_database_that_it_cannot_open(shop: Shop, hosts: str) -> None:
    failures = [sqlite3.OperationalError("unable to open database file")] * 2

    def connect() -> sqlite3.Connection:
        if failures:
            raise failures.pop()
        return shop.connect()

    worker = pinfold.App("/shop", hosts)
    worker.task(lambda value: shop.ran.append(value), name="note")
    worker.outbox(connect)
    with shop.database:
        shop.note.submit_in(shop.database, 1)
        # This leaves the row to the worker.
        shop.app.close()
    with worker.worker():
        wait_until(lambda: shop.ran == [1])


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_process_can_fork_while_it_relays(shop: Shop) -> None:
    def order(value: int) -> None:
        with closing(shop.connect(timeout=10)) as database, database:
            shop.note.submit_in(database, value)

    def order_and_wait(value: int) -> None:
        order(value)
        wait_until(lambda: value in shop.stored())

    class SlowConnection(sqlite3.Connection):
        def commit(self) -> None:
            if self.in_transaction:
                is_deleting.set()
                time.sleep(0.1)
            super().commit()

    is_deleting = threading.Event()
    shop.database.close()
    shop.connect.keywords["factory"] = SlowConnection
    order(1)
    is_deleting.wait()
    child = multiprocessing.get_context("fork").Process(target=order_and_wait, args=(2,))
    child.start()
    child.join()
    assert (child.exitcode, shop.stored()) == (0, [1, 2])


@pytest.mark.parametrize("is_connected", [False, True])
def test_script_relays_its_rows_before_it_exits(
    shop: Shop, hosts: str, tmp_path: Path, is_connected: bool
) -> None:
    script = f"""
import sqlite3, pinfold
app = pinfold.App("/shop", {hosts!r})
app.outbox(lambda: sqlite3.connect("shop.db"))
{"app.counts()" if is_connected else ""}
with sqlite3.connect("shop.db") as database:
    app.remote("note").submit_in(database, 1)
"""
    done = subprocess.run([sys.executable, "-c", script], cwd=tmp_path, capture_output=True)
    assert (done.returncode, done.stderr, shop.stored()) == (0, b"", [1])


def test_invalid_call_raises_before_a_row_is_written(shop: Shop) -> None:
    note, database = shop.note, shop.database
    with pytest.raises(TypeError, match="value"):
        note.submit_in(database, [])  # type: ignore[call-overload]
    with pytest.raises(ValueError, match="bytes"):
        note.submit_in(database, "x" * 2_000_000)
    with pytest.raises(pinfold.InvalidArgumentError, match="metadata"):
        note.options(metadata={"large": "x" * 5000}).submit_in(database, 1)
    with pytest.raises(TypeError, match="first argument, not int"):
        note.submit_in(1, 2)
    with pytest.raises(RuntimeError, match=r"call app\.outbox"):
        pinfold.App("/other").remote("note").submit_in(database, 1)
    assert not database.in_transaction


async def test_async_form_rejects_a_blocking_connection(shop: Shop) -> None:
    with pytest.raises(TypeError, match="use submit_in"):
        await shop.note.submit_in_async(shop.database, 1)  # type: ignore[arg-type]


def test_invalid_outbox_is_rejected(shop: Shop) -> None:
    for database in (shop.database, "shop.db"):
        with pytest.raises(TypeError, match="outbox"):
            shop.app.outbox(database)
    with pytest.raises(pinfold.InvalidArgumentError, match="table"):
        shop.app.outbox(shop.connect, table="")
    with pytest.raises(TypeError, match="returned NoneType"):
        shop.app.outbox(lambda: None).create_table()
    assert shop.app.outbox(shop.connect) is shop.outbox
    shop.app.outbox(shop.connect, table="second")
    with pytest.raises(ValueError, match="pinfold_outbox, second"):
        shop.note.submit_in(shop.database, 1)


def test_missing_table_names_the_remedy(tmp_path: Path, hosts: str) -> None:
    with closing(Shop(tmp_path / "shop.db", hosts, table='my "jobs"; -- ?%')) as shop:
        with pytest.raises(RuntimeError, match="create_table"):
            shop.note.submit_in(shop.database, 1)
        shop.database.execute(shop.outbox.schema)
        with shop.database:
            shop.note.submit_in(shop.database, "'); DROP TABLE x; -- \0 ?%s")
        wait_until(lambda: shop.stored() == ["'); DROP TABLE x; -- \0 ?%s"])


def test_test_modes_need_neither_a_server_nor_a_table(cut_off: Shop) -> None:
    cut_off.database.execute("DROP TABLE pinfold_outbox")
    with recording(cut_off.app) as jobs, cut_off.database:
        cut_off.note.options(delay=5).submit_in(cut_off.database, 1)
    assert [(job.name, job.args, job.options) for job in jobs] == [("note", (1,), {"delay": 5})]
    with eager(cut_off.app), cut_off.database:
        cut_off.note.submit_in(cut_off.database, 2)
    assert cut_off.ran == [2]
