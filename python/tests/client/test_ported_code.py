"""Tests the behaviour on which a program that was written for kazoo relies."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from conftest import Flavour, settle
from polling import eventually

import pinfold
import pinfold.asyncio
from pinfold import EventKind, LockLayout, SessionState


@pytest.fixture
def server() -> Iterator[pinfold.Server]:
    with pinfold.Server() as server:
        yield server


async def test_equal_watchers_are_stored_and_called_once(flavour: Flavour, hosts: str) -> None:
    repeated: list[Any] = []
    last: list[Any] = []
    async with flavour.open(hosts) as client:
        for _ in range(20):
            for read in (client.get, client.exists, client.get_children):
                await settle(read("/", watch=repeated.append))
        assert len(client._router._once) <= 3
        await settle(client.get_children("/", watch=last.append))
        await settle(client.set("/", b"new"))
        await settle(client.create("/a"))
        await eventually(lambda: last)
        kinds = [event.kind for event in repeated]
        assert kinds == [EventKind.DATA_CHANGED, EventKind.CHILDREN_CHANGED]
        assert not client._router._once


async def test_a_read_that_times_out_keeps_an_equal_watcher(server: pinfold.Server) -> None:
    events: list[Any] = []
    with pinfold.Client(server.address) as client:
        client.get("/", watch=events.append)
        server.pause_link()
        with pytest.raises(pinfold.CallTimeoutError):
            client.get("/", watch=events.append, timeout=0.05)
        server.restore_link()
        client.set("/", b"new")
        await eventually(lambda: events)


def test_an_answer_can_be_polled(server: pinfold.Server) -> None:
    with pinfold.Client(server.address) as client:
        server.pause_link()
        answer = client.pipeline().create("/a")
        with pytest.raises(pinfold.CallTimeoutError):
            answer.result(0.05)
        assert not answer.done()
        server.restore_link()
        assert answer.result().path == "/a"
        assert answer.done()


async def test_a_write_that_has_timed_out_stays_in_its_session(
    flavour: Flavour, server: pinfold.Server
) -> None:
    async with flavour.open(server.address, renew_session=True) as client:
        server.cut_link()
        await eventually(lambda: client.state is SessionState.SUSPENDED)
        with pytest.raises(pinfold.CallTimeoutError):
            await settle(client.create("/late", timeout=0.05))
        if flavour.module is pinfold:
            moved = asyncio.to_thread(client.pipeline().create("/moved").result)
        else:
            moved = client.create("/moved")
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(client.create("/late"), 0.05)
        server.expire_session(client.session_id)
        server.restore_link()
        await moved
        assert await settle(client.exists("/late")) is None


def test_recipes_create_a_missing_chroot(hosts: str) -> None:
    with pinfold.Client(f"{hosts}/one") as client:
        pinfold.ensure_path(client, "/")
        assert client.exists("/")
        client.set_acl("/", pinfold.READ_ACL)
    with pinfold.Client(f"{hosts}/two/levels") as client:
        assert pinfold.Lock(client, "/lock").acquire().held
    with (
        pinfold.Client(f"{hosts}/one/denied/app") as client,
        pytest.raises(pinfold.NoAuthError, match="chroot"),
    ):
        pinfold.ensure_path(client, "/a")


async def test_dangerous_layouts_are_refused_or_logged(
    hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    path = f"/{uuid.uuid4()}"
    with pinfold.Client(hosts) as client:
        pinfold.Lock(client, path, layout=LockLayout.KAZOO).acquire()
        with pytest.raises(pinfold.InvalidArgumentError, match="use the layout kazoo"):
            pinfold.Lock(client, path).acquire()
        pinfold.Lock(client, f"{path}-2", layout=LockLayout.KAZOO, remove_when_empty=True).acquire()
        await eventually(lambda: "remove_when_empty" in caplog.text)


def test_an_error_names_the_sibling_of_a_queue(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        pinfold.ensure_path(client, "/queues/a/entry-100-0000000000")
        client.set_acl("/queues", pinfold.READ_ACL)
        with pytest.raises(pinfold.NoAuthError, match="/queues/a-handles"):
            pinfold.Queue(client, "/queues/a").take()
