"""Servers reach their peers by name, and report an address that keeps the peers out."""

import signal
import socket

from network import SILENT_ADDRESSES, run
from processes import TIMEOUT_SECONDS, wait_until

NAMES = ["zoo1.test", "zoo2.test", "zoo3.test"]


def test_ensemble_forms_although_the_first_address_of_each_name_is_silent(names, start_ensemble):
    for number, name in enumerate(NAMES, 1):
        names.records[name] = [SILENT_ADDRESSES[number - 1], f"127.0.0.1{number}"]
    assert socket.getaddrinfo(NAMES[0], None)[0][4][0] == SILENT_ADDRESSES[0]

    servers = start_ensemble(NAMES, "quorumListenOnAllIPs=true\n")
    assert sum("Mode: leader" in server.status() for server in servers) == 1


def test_server_warns_if_its_own_name_puts_it_on_loopback(names, start_server):
    names.records = {"zoo1.test": ["127.0.1.1"], "zoo2.test": SILENT_ADDRESSES[:1]}
    members = "server.1=zoo1.test:2888:3888\nserver.2=zoo2.test:2888:3888\n"
    server = start_server(1, "127.0.0.11", members)

    warning = "zoo1.test resolves to loopback on this machine"
    wait_until(lambda: warning in server.log(), "the warning")
    assert "listening for peers on 127.0.1.1:2888" in server.log()
    listeners = run("ss", "--no-header", "--listening", "--tcp", "--numeric", "sport = :2888")
    assert [line.split()[3] for line in listeners.splitlines()] == ["127.0.1.1:2888"]

    # The message about an unreachable peer names the address that was used.
    wait_until(lambda: f"resolves to {SILENT_ADDRESSES[0]}" in server.log(), "the peer's address")


def test_servers_on_different_loopback_addresses_do_not_warn_of_them(names, start_ensemble):
    names.records["zoo3.test"] = ["127.0.0.13"]
    for server in start_ensemble(["127.0.0.11", "127.0.0.12", "zoo3.test"]):
        assert "unique" not in server.log()
        assert "loopback" not in server.log()


def test_many_clients_can_queue_at_a_specific_address(start_server, cleanup):
    server = start_server(1, "127.0.0.11")
    server.wait_until_serving()
    server.process.send_signal(signal.SIGSTOP)

    # The kernel does not answer a connection that exceeds the backlog.
    for _ in range(300):
        cleanup.enter_context(socket.create_connection((server.address, 2181), TIMEOUT_SECONDS))


def test_peer_port_opens_only_once_the_own_name_resolves(names, start_server):
    def listeners() -> list[str]:
        found = run("ss", "--no-header", "--listening", "--tcp", "--numeric", "sport = :2888")
        return [line.split()[3] for line in found.splitlines()]

    members = "server.1=zoo1.test:2888:3888\nserver.2=zoo2.test:2888:3888\n"
    server = start_server(1, "127.0.0.11", members)
    wait_until(server.status, "the client port")
    assert listeners() == []

    names.records["zoo1.test"] = ["127.0.0.11"]
    wait_until(listeners, "the peer port")
    assert listeners() == ["127.0.0.11:2888"]
