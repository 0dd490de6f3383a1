"""Tests of the options that limit an application's finished jobs."""

from __future__ import annotations

import math
from contextlib import closing
from typing import Any

import pytest
from job_fixtures import echo
from polling import wait_until

import pinfold


@pytest.mark.parametrize(
    "options",
    [{"max_results": 0}, {"max_results": 1.5}, {"keep_failed": 0}, {"keep_failed": "1d"}],
)
def test_invalid_limit_names_its_option(options: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError), match=next(iter(options))):
        pinfold.App("/shop", **options)


@pytest.mark.parametrize("value", [True, -1, math.nan])
def test_invalid_retention_of_a_task_is_rejected(value: Any) -> None:
    with pytest.raises((TypeError, ValueError), match="task echo: keep_result"):
        pinfold.App("/shop").task(echo, keep_result=value)


def test_submitter_is_warned_of_a_shorter_retention(
    hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    web = pinfold.App("/shop", hosts, keep_results=None, keep_failed=30)
    workers = pinfold.App("/shop", hosts, keep_results=60, keep_failed=60)
    workers.task(echo)
    with closing(web), closing(workers):
        web.task(echo).submit(1)
        with workers.worker():
            wait_until(lambda: "set keep_results" in caplog.text)
    assert "set keep_failed" not in caplog.text
