"""Tests which servers an application uses while a fixture runs a server."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import pinfold
from pinfold._client.environment import redirected


@pytest.fixture
def mail(hosts: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[pinfold.App]:
    """An application that finds its servers in the environment."""
    monkeypatch.setenv("PINFOLD_HOSTS", hosts)
    with closing(pinfold.App("/mail")) as app:
        yield app


def waiting_jobs(hosts: str) -> int:
    with pinfold.Client(hosts) as client:
        return pinfold.TaskQueue(client, "/mail").counts().waiting


def test_application_uses_the_test_server_only_during_the_test(
    mail: pinfold.App, hosts: str
) -> None:
    send = mail.remote("send")
    send.submit()
    usual = mail._connection.client()
    with pinfold.Server() as server:
        with redirected(server.address):
            send.submit_many([(1,), (2,)])
            during_test = mail._connection.client()
        assert during_test.state is pinfold.SessionState.CLOSED
        send.submit_many([(1,), (2,), (3,)])
        assert (waiting_jobs(hosts), waiting_jobs(server.address)) == (4, 2)
    assert mail._connection.client() is usual


def test_redirected_application_drops_only_its_security_options(
    pinfold_client: pinfold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PINFOLD_HOSTS", "@/nonexistent")
    monkeypatch.setenv("PINFOLD_TLS_CA", "/nonexistent")
    app = pinfold.App("/mail", sasl_user="ann", sasl_password="secret", session_timeout_ms=7_000)
    double = app.task(lambda number: 2 * number, name="double")
    with app.worker():
        assert double.submit(2).result(timeout=60) == 4
    assert app._connection.client().session_timeout_ms == 7_000
    assert pinfold_client.exists("/mail")


def test_application_with_hosts_is_not_redirected(
    pinfold_client: pinfold.Client, hosts: str
) -> None:
    with closing(pinfold.App("/mail", hosts)) as app:
        app.remote("send").submit()
    assert waiting_jobs(hosts) == 1
    assert pinfold_client.exists("/mail") is None


def test_row_of_a_test_is_not_relayed_to_the_usual_servers(
    mail: pinfold.App, hosts: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    outbox = mail.outbox(lambda: sqlite3.connect(tmp_path / "mail.db"))
    outbox.create_table()
    relay, has_ended = outbox._early_relay(), threading.Event()
    take = relay._take
    monkeypatch.setattr(relay, "_take", lambda: has_ended.wait() and take())
    with pinfold.Server() as server, redirected(server.address):
        with closing(sqlite3.connect(tmp_path / "mail.db")) as connection, connection:
            mail.remote("send").submit_in(connection)

    has_ended.set()
    # The close waits for the relay's last look.
    mail.close()
    assert (waiting_jobs(hosts), outbox.stats().rows) == (0, 1)
