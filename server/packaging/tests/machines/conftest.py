"""The fixtures of the tests in guests."""

import os
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from disks import create, install
from guest import Disks
from packages import Packages


@pytest.fixture(scope="session")
def system() -> Iterator[Path]:
    """Yields the files of all guests. Unlike pytest's directories, they are deleted at the end."""
    assert "PINFOLD_GUEST_ROOT" in os.environ, "run `cargo x test --all guides -- machines`"
    debian = Path(os.environ["PINFOLD_GUEST_ROOT"])
    with TemporaryDirectory() as directory:
        yield install(debian, Packages.from_environment(), Path(directory))


@pytest.fixture(scope="session")
def disks(system: Path) -> Disks:
    """Returns the disks of all guests."""
    return create(system)
