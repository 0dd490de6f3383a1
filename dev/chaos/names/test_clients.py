"""Clients connect and keep their sessions although a name server or an address fails."""

import select
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from network import FIRST_NAME_SERVER, SECOND_NAME_SERVER, SILENT_ADDRESSES
from processes import TIMEOUT_SECONDS, wait_until

import pinfold

NAMES = ["zoo1.test", "zoo2.test", "zoo3.test"]
HOSTS = ",".join(f"{name}:2181" for name in NAMES)


def create_ephemerals(drivers):
    for driver in drivers:
        driver.wait_until_connected()
        driver.call("create", path=f"/{driver.language}", mode="ephemeral")


def assert_sessions_continue(drivers):
    for driver in drivers:
        driver.wait_until_connected()
        assert driver.call("get_ephemerals", prefix="/")["paths"] == [f"/{driver.language}"]


def test_clients_connect_and_reconnect_while_the_first_name_server_is_dead(
    names, start_server, start_drivers
):
    server = start_server(1, "127.0.0.11")
    server.wait_until_serving()
    names.records = {name: [server.address] for name in NAMES}
    names.dead.add(FIRST_NAME_SERVER)

    # Each lookup takes 5 s, which is more than a host's share of this timeout.
    drivers = start_drivers(HOSTS, session_timeout_ms=14_000)
    create_ephemerals(drivers)
    server.kill()
    start_server(1, server.address)
    assert_sessions_continue(drivers)


def test_name_without_an_answer_does_not_block_the_other_hosts(names, start_server, start_drivers):
    # A client that waited for one of these lookups would exceed the limit of the test.
    names.set_timeout(30)
    names.unanswered.update(NAMES)
    names.records["answered.test"] = ["127.0.0.11"]
    start_server(1, "127.0.0.11").wait_until_serving()

    for driver in start_drivers(f"{HOSTS},answered.test:2181", session_timeout_ms=4000):
        driver.wait_until_connected()


@pytest.mark.parametrize("connect_timeout_ms", [300, 1500])
def test_error_names_the_lookup_if_no_name_server_answers(names, connect_timeout_ms):
    names.dead.update([FIRST_NAME_SERVER, SECOND_NAME_SERVER])
    client = pinfold.Client(HOSTS, session_timeout_ms=3000, connect_timeout_ms=connect_timeout_ms)
    with pytest.raises(pinfold.NotConnectedError, match="the name lookup") as raised:
        client.connect()
    assert "respon" not in str(raised.value)


def test_clients_do_not_return_to_an_address_that_has_changed(names, start_server, start_drivers):
    server = start_server(1, "127.0.0.11")
    server.wait_until_serving()
    names.records["zoo.test"] = [server.address]
    # The answer of a slow lookup is kept for longer than that of a fast one.
    names.set_timeout(1)
    names.dead.add(FIRST_NAME_SERVER)
    drivers = start_drivers("zoo.test:2181", session_timeout_ms=40_000)
    create_ephemerals(drivers)

    names.records["zoo.test"] = ["127.0.0.21"]
    server.kill()
    with socket.create_server((server.address, 2181)) as other_service:
        start_server(1, "127.0.0.21")
        assert_sessions_continue(drivers)
        assert select.select([other_service], [], [], 0) == ([], [], [])


def test_holders_survive_a_frozen_server_despite_slow_lookups_and_silent_addresses(
    names, start_ensemble, cleanup
):
    servers = start_ensemble(["127.0.0.11", "127.0.0.12", "127.0.0.13"])
    follower = next(index for index, it in enumerate(servers) if "follower" in it.status())
    # Only the follower has a record at first, so all clients connect to it.
    names.records = {NAMES[follower]: [servers[follower].address]}
    names.set_timeout(1)
    names.dead.add(FIRST_NAME_SERVER)

    def acquire(number):
        # The failover takes up to 1.75 s. This session timeout leaves it 4.9 s.
        options = {"session_timeout_ms": 21_000, "connect_timeout_ms": TIMEOUT_SECONDS * 1000}
        client = pinfold.Client(HOSTS, **options).connect()
        cleanup.callback(client.close)
        hold, states = pinfold.Lock(client, f"/lock-{number}").acquire(), []
        client.on_state(lambda state: states.append(state.value))
        return hold, states

    with ThreadPoolExecutor(12) as pool:
        holders = list(pool.map(acquire, range(12)))
    for name, server in zip(NAMES, servers, strict=True):
        names.records[name] = [*SILENT_ADDRESSES, server.address]
    servers[follower].process.send_signal(signal.SIGSTOP)

    def have_moved():
        assert all(hold.held for hold, _ in holders)
        return all(states[-2:] == ["suspended", "connected"] for _, states in holders)

    wait_until(have_moved, "the failover")
