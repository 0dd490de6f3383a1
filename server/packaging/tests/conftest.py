"""The fixtures of the tests of the Compose file, the manifests and the alert rules."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from containers import Containers, create_network


@pytest.fixture(scope="session")
def network(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Creates the hosts, which the tests use one after the other."""
    create_network(tmp_path_factory.mktemp("network"))


@pytest.fixture
def containers(network: None, tmp_path: Path) -> Iterator[Containers]:
    """Yields the processes of one test. pytest shows their logs if the test fails."""
    with Containers(tmp_path) as started:
        yield started
    for log in tmp_path.glob("*.log"):
        print(f"--- {log.name}\n{log.read_text()[-4000:]}")
