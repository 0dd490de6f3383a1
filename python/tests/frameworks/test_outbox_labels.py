"""The label that keeps temporary servers from an outbox, with the privileges of real accounts."""

import itertools
import re
import sqlite3
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import psycopg
import pymysql
import pytest

import pinfold

GUIDE = (Path(__file__).parents[3] / "docs/jobs/outbox.md").read_text()
ROW_PRIVILEGES = "SELECT, INSERT, UPDATE, DELETE"

_numbers = itertools.count()


def guide_statements(database):
    """Returns the statements that create and that drop the label, from the guide's table."""
    [row] = [line for line in GUIDE.splitlines() if re.match(rf"\| [\w, ]*{database}.*`", line)]
    return re.findall("`(.*?)`", row)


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

    def labels(self):
        with closing(self.connect("root")) as connection, connection.cursor() as cursor:
            cursor.execute("SHOW FULL TABLES LIKE '%_in_use'")
            return [kind for _, kind in cursor.fetchall()]


@pytest.fixture(params=["mysql", "mariadb"])
def shop(request):
    return Shop(request.getfixturevalue(request.param))


@pytest.fixture
def permanent(tmp_path):
    with pinfold.Server(data_dir=tmp_path / "data") as server:
        yield server.address


@contextmanager
def application(connect, hosts=None, table="pinfold_outbox"):
    """Yields an App and its outbox. By default, the App uses a temporary server."""
    with closing(pinfold.App(f"/labels-{next(_numbers)}", hosts)) as app:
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


@pytest.mark.parametrize(("privilege", "kind"), [("CREATE", "BASE TABLE"), ("CREATE VIEW", "VIEW")])
def test_worker_creates_the_label_that_it_may(
    shop, permanent, privilege, kind, until, expect_refusal
):
    shop.grant(f"{ROW_PRIVILEGES}, {privilege}")
    with application(shop.connect, permanent) as (app, _), app.worker():
        assert until(shop.labels) == [kind]
    expect_refusal(shop.connect)

    shop.execute(guide_statements("MySQL")[1])
    expect_relay(shop.connect, until)


def test_labelled_database_can_be_dumped_and_restored_by_other_accounts(shop, permanent, until):
    shop.grant("ALL")
    with application(shop.connect, permanent) as (app, _), app.worker():
        until(shop.labels)
    backup, copy = f"{shop.name}_backup", Shop(shop.server)
    copy.grant("ALL")
    shop.execute(
        f"DROP USER {shop.name}@localhost; CREATE USER {backup}@localhost; "
        f"GRANT SELECT, LOCK TABLES ON {shop.name}.* TO {backup}@localhost"
    )

    shop.server.execute(copy.name, copy.name, shop.server.dump(backup, shop.name))
    assert copy.labels() == ["BASE TABLE"]


def test_view_of_an_earlier_release_stays(shop, permanent, until, expect_refusal):
    shop.grant("ALL")
    shop.execute("CREATE VIEW pinfold_outbox_in_use AS SELECT 1 AS permanent_servers")
    expect_relay(shop.connect, until, permanent)
    assert shop.labels() == ["VIEW"]
    expect_refusal(shop.connect)


def test_migration_can_create_the_label_on_mysql(shop, expect_refusal):
    shop.execute(guide_statements("MySQL")[0])
    shop.grant(ROW_PRIVILEGES, "pinfold_outbox")
    shop.grant("SELECT", "pinfold_outbox_in_use")
    expect_refusal(shop.connect)


@pytest.mark.parametrize("database", ["PostgreSQL", "SQLite"])
def test_migration_can_create_the_label(database, tmp_path, until, expect_refusal):
    connect = psycopg.connect
    if database == "SQLite":
        connect = partial(sqlite3.connect, tmp_path / "shop.db")
    # The other tests relay the default table.
    table = "migrated"
    with application(connect, table=table) as (_, outbox):
        outbox.create_table()

    def execute(statement):
        with closing(connect()) as connection:
            connection.execute(statement.replace("pinfold_outbox", table))
            connection.commit()

    create, drop = guide_statements(database)
    execute(create)
    expect_refusal(connect, table=table)
    execute(drop)
    expect_relay(connect, until, table=table)
