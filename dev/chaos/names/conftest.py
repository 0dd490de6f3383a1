"""Tests of host names with glibc's resolver. `cargo x test names` runs them."""

from contextlib import ExitStack

import network
import pytest
from processes import Driver, Server


@pytest.fixture(scope="session")
def name_servers(tmp_path_factory):
    network.configure(tmp_path_factory.mktemp("etc"))
    return network.NameServers()


@pytest.fixture(autouse=True)
def names(name_servers):
    name_servers.reset()
    return name_servers


@pytest.fixture
def cleanup():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def start_server(tmp_path, cleanup):
    def start(number, address, settings=""):
        server = Server(tmp_path, number, address, settings)
        cleanup.callback(server.kill)
        return server

    return start


@pytest.fixture
def start_ensemble(start_server):
    """Starts three servers on 127.0.0.11 to 127.0.0.13, which reach each other as ``peers``."""

    def start(peers, settings=""):
        for number, peer in enumerate(peers, 1):
            settings += f"server.{number}={peer}:288{number}:388{number}\n"
        servers = [start_server(number, f"127.0.0.1{number}", settings) for number in (1, 2, 3)]
        for server in servers:
            server.wait_until_serving()
        return servers

    return start


@pytest.fixture
def start_drivers(cleanup):
    def start(hosts, session_timeout_ms):
        drivers = []
        for language in "python", "node", "c":
            drivers.append(Driver(language, hosts, session_timeout_ms))
            cleanup.callback(drivers[-1].kill)
        return drivers

    return start
