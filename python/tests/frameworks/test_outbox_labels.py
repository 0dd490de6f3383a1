"""The row that keeps other servers from an outbox, with the privileges of real accounts."""

import itertools
import re
import sqlite3
from contextlib import closing, contextmanager
from functools import partial

import psycopg
import pymysql
import pytest

import pinfold

ROW_PRIVILEGES = "SELECT, INSERT, UPDATE, DELETE"

_numbers = itertools.count()


class Shop:
    """A new MySQL database with an outbox, and an account of the same name for its workers."""

    def __init__(self, server):
        self.server, self.name = server, f"labels_{next(_numbers)}"
        accounts = f"CREATE DATABASE {self.name}; CREATE USER {self.name}@localhost"
        server.execute("root", "mysql", accounts)
        with application(partial(self.connect, "root")) as (_, outbox):
            outbox.create_table()

    def connect(self, user=None):
        socket = str(self.server.socket)
        return pymysql.connect(unix_socket=socket, user=user or self.name, database=self.name)

    def execute(self, statements):
        self.server.execute("root", self.name, statements)

    def grant(self, privileges, table="*"):
        self.execute(f"GRANT {privileges} ON {self.name}.{table} TO {self.name}@localhost")


@pytest.fixture(params=["mysql", "mariadb"])
def shop(request):
    return Shop(request.getfixturevalue(request.param))


@pytest.fixture
def permanent(tmp_path):
    with pinfold.Server(data_dir=tmp_path / "data") as server:
        yield server.address


@contextmanager
def application(connect, hosts=None, table="pinfold_outbox", root=None):
    """Yields an App and its outbox. By default, the App uses a temporary server."""
    with closing(pinfold.App(root or f"/labels-{next(_numbers)}", hosts)) as app:
        app.task(lambda: None, name="ship")
        yield app, app.outbox(connect, table=table)


def commit_job(app, connect):
    with closing(connect()) as connection:
        app.remote("ship").submit_in(connection)
        connection.commit()


@pytest.fixture
def expect_refusal(caplog, until):
    """Returns a function that waits until the worker of a temporary server refuses a table."""

    def expect_refusal(connect, **options):
        caplog.clear()
        with application(connect, **options) as (app, outbox), app.worker():
            commit_job(app, connect)
            until(lambda: "this server is temporary" in caplog.text)
            assert outbox.stats().rows == 1

    return expect_refusal


def expect_relay(connect, until, hosts=None, **options):
    """Waits until a worker has relayed a row."""
    with application(connect, hosts, **options) as (app, outbox), app.worker():
        commit_job(app, connect)
        until(lambda: app.counts().done == 1 and outbox.stats().rows == 0)


@pytest.mark.parametrize("privileges", [ROW_PRIVILEGES, "SELECT, UPDATE, DELETE"])
def test_worker_binds_the_table_with_or_without_insert(shop, permanent, privileges, until, caplog):
    shop.grant(privileges, "pinfold_outbox")
    owner = partial(shop.connect, "root")
    with application(shop.connect, permanent) as (app, outbox):
        with application(owner, "127.0.0.1:1", root=app.root) as (offline, _):
            commit_job(offline, owner)
        with app.worker():
            until(lambda: app.counts().done == 1 and outbox.stats().rows == 0)

    with application(owner) as (app, outbox), app.worker():
        commit_job(app, owner)
        until(lambda: "this server is temporary" in caplog.text)
        assert outbox.stats().rows == 1


@pytest.mark.parametrize("kind", ["VIEW {} AS SELECT 1 AS one", "TABLE {} (one INT PRIMARY KEY)"])
def test_temporary_server_respects_a_stored_label(shop, permanent, kind, until, expect_refusal):
    shop.grant("ALL")
    shop.execute("CREATE " + kind.format("pinfold_outbox_in_use"))
    expect_refusal(shop.connect)
    expect_relay(shop.connect, until, permanent)


@pytest.mark.parametrize("database", ["PostgreSQL", "SQLite"])
def test_other_servers_take_no_row_until_the_logged_delete(
    database, permanent, tmp_path, until, caplog
):
    connect = psycopg.connect
    if database == "SQLite":
        connect = partial(sqlite3.connect, tmp_path / "shop.db")
    # The other tests relay the default table.
    options = {"table": "bound", "root": "/bound"}
    with application(connect, permanent, **options) as (_, outbox):
        outbox.create_table()
    expect_relay(connect, until, permanent, **options)

    with (
        pinfold.Server(data_dir=tmp_path / "other") as other,
        application(connect, other.address, **options) as (app, outbox),
        app.worker(),
    ):
        commit_job(app, connect)
        delete = until(lambda: re.search(r"DELETE FROM bound WHERE id = '\w+'", caplog.text))
        assert (outbox.stats().rows, app.counts().done) == (1, 0)

        with closing(connect()) as connection:
            connection.execute(delete[0])
            connection.commit()
        until(lambda: app.counts().done == 1 and outbox.stats().rows == 0)
