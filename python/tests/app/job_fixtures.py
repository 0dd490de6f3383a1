"""The fixtures and functions that the tests of jobs and workflows share."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

import pinfold
from pinfold import testing

EXAMPLES = Path(__file__).parents[3] / "examples/jobs"
Mode = Callable[[pinfold.App], AbstractContextManager[Any]]


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/flows", hosts)
    yield app
    app.close()


@pytest.fixture(params=["server", "eager"])
def running(request: pytest.FixtureRequest) -> Mode:
    """Runs the jobs of an application, on a single slot or in the eager mode."""
    return testing.eager if request.param == "eager" else lambda app: app.worker(concurrency=1)


def echo(value: Any) -> Any:
    return value


def failure(job: pinfold.Job[Any]) -> pinfold.JobFailedError:
    with pytest.raises(pinfold.JobFailedError) as raised:
        job.result()
    return raised.value
