"""The embedded server."""

from __future__ import annotations

import operator
import pathlib
import time

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio


def test_with_a_server(tmp_path: pathlib.Path) -> None:
    with pinfold.Server(data_dir=str(tmp_path / "data")) as server:
        with pinfold.Client(server.address) as client:
            client.create("/kept", b"1")
    with pinfold.Server(data_dir=str(tmp_path / "data")) as server:
        with pinfold.Client(server.address) as client:
            assert client.get("/kept").data == b"1"


async def test_async_with_a_server() -> None:
    async with pinfold.asyncio.Server() as server:
        async with pinfold.asyncio.Client(server.address) as client:
            await client.create("/a")


async def test_two_servers_do_not_share(flavour: Flavour) -> None:
    with pinfold.Server() as one, pinfold.Server() as two:
        assert one.address != two.address
        async with flavour.open(one.address) as a, flavour.open(two.address) as b:
            await settle(a.create("/a"))
            assert await settle(b.exists("/a")) is None


def test_a_taken_port_is_told(tmp_path: pathlib.Path) -> None:
    with pinfold.Server() as server:
        with pytest.raises(pinfold.ServerError, match=server.address.rpartition(":")[2]):
            pinfold.Server(listen=server.address).start()


def test_a_foreign_data_directory_is_refused(tmp_path: pathlib.Path) -> None:
    (tmp_path / "letter.txt").write_text("not ours")
    with pytest.raises(pinfold.ServerError, match=str(tmp_path)):
        pinfold.Server(data_dir=str(tmp_path)).start()
    assert [path.name for path in tmp_path.iterdir()] == ["letter.txt"]


def test_stop_twice_and_address_before_start() -> None:
    server = pinfold.Server()
    with pytest.raises(pinfold.ServerError):
        _ = server.address
    server.start()
    server.stop()
    server.stop()


async def test_a_client_sees_its_server_go_and_come(
    flavour: Flavour, tmp_path: pathlib.Path
) -> None:
    server = pinfold.Server(data_dir=str(tmp_path / "data")).start()
    address = server.address
    async with flavour.open(address, session_timeout_ms=30_000) as client:
        states = client.states()
        session = client.session_id
        await settle(client.create("/e", mode=pinfold.CreateMode.EPHEMERAL))
        server.stop()
        while await settle(states.next()) is not pinfold.SessionState.SUSPENDED:
            pass
        with pinfold.Server(listen=address, data_dir=str(tmp_path / "data")):
            while await settle(states.next()) is not pinfold.SessionState.CONNECTED:
                pass
            assert client.session_id == session
            assert await settle(client.exists("/e"))
            await settle(client.close())


def test_a_lost_lead(pinfold_server: pinfold.Server, pinfold_client: pinfold.Client) -> None:
    leadership = pinfold.LeaderElection(pinfold_client, "/leader").campaign()
    pinfold_server.expire_session(pinfold_client.session_id)
    assert leadership.wait_lost(timeout=30)
    with pinfold.Client(pinfold_server.address) as other:
        assert pinfold.LeaderElection(other, "/leader").campaign(timeout=30).held


def test_a_delay_is_no_longer_when_the_clock_is_set_back() -> None:
    with pinfold.Server() as server, pinfold.Client(server.address) as client:
        queue = pinfold.TaskQueue(client, "/app")
        late = queue.submit(b"late", delay_ms=200)
        server.step_clock(-3_600_000)
        echo = operator.attrgetter("payload")
        with pinfold.Master(client, "/app", "m"), pinfold.Worker(client, "/app", "w", echo):
            assert queue.result(late, timeout=30).result == b"late"


@pytest.mark.parametrize("by_ms", [3_600_000, -3_600_000])
def test_delays_go_by_the_clock_of_the_servers(by_ms: int) -> None:
    echo = operator.attrgetter("payload")
    with pinfold.Server() as server:
        server.step_clock(by_ms)
        with (
            pinfold.Client(server.address) as client,
            pinfold.Master(client, "/app", "m"),
            pinfold.Worker(client, "/app", "w", echo),
        ):
            queue = pinfold.TaskQueue(client, "/app")
            late = queue.submit(b"late", delay_ms=100)
            soon = queue.submit(b"soon", schedule_to_start_ms=60_000)
            assert queue.result(soon, timeout=30).result == b"soon"
            assert queue.result(late, timeout=30).result == b"late"


async def test_what_is_done_to_a_server(flavour: Flavour) -> None:
    server = flavour.module.Server()
    with pytest.raises(pinfold.ServerError, match="not running"):
        await settle(server.crash())
    await settle(server.start())
    async with flavour.open(server.address) as client, flavour.open(server.address) as other:
        states, session = client.states(), client.session_id

        async def reaches(wanted: pinfold.SessionState) -> None:
            while await settle(states.next(30)) is not wanted:
                assert client.state is not pinfold.SessionState.CLOSED

        for interrupt, mend in (
            (lambda: server.cut_link(session), server.restore_link),
            (server.crash, server.restart),
        ):
            await settle(interrupt())
            await reaches(pinfold.SessionState.SUSPENDED)
            await settle(mend())
            await reaches(pinfold.SessionState.CONNECTED)
        assert client.session_id == session
        before = (await settle(other.create("/before"))).stat.ctime
        await settle(server.step_clock(3_600_000))
        assert (await settle(other.create("/after"))).stat.ctime >= before + 3_600_000
        await settle(server.delay_link(100, other.session_id))
        begun = time.monotonic()
        await settle(other.get("/"))
        assert time.monotonic() >= begun + 0.2
        await settle(server.pause_link())
        await refused(lambda: other.get("/", timeout=0.1), pinfold.CallTimeoutError)
        await settle(server.restore_link())
        await settle(other.get("/"))
        await settle(server.expire_session(session))
        await reaches(pinfold.SessionState.EXPIRED)
        for wrong in (lambda: server.expire_session(session), lambda: server.delay_link(-1)):
            with pytest.raises((pinfold.ServerError, pinfold.InvalidArgumentError)):
                await settle(wrong())
        with pytest.raises(OverflowError, match="by_ms"):
            await settle(server.step_clock(2**63))
    await settle(server.stop())
