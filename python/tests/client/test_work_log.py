"""Tests that the work of an election or a partitioner never fails or hangs silently."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

import pytest
from background_runs import start_run
from conftest import Flavour, settle
from polling import eventually

import pinfold


def has_line(caplog: pytest.LogCaptureFixture, *fragments: str) -> bool:
    return any(all(fragment in line for fragment in fragments) for line in caplog.messages)


def fail(*_: object) -> None:
    raise ValueError("record 17 is malformed \ud800")


async def test_error_of_a_leader_is_logged(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with flavour.open(hosts) as client:
        with pytest.raises(ValueError, match="record 17"):
            await start_run(flavour, flavour.module.LeaderElection(client, "/failing"), fail)
        await eventually(lambda: has_line(caplog, "ValueError: record 17", 'path="/failing"'))


async def test_error_of_an_item_is_logged(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with flavour.open(hosts) as client:
        member = await settle(flavour.module.partitioner(client, "/shards", "a", ["broken"]))
        with pytest.raises(ValueError, match="record 17"):
            await start_run(flavour, member, fail)
        await eventually(lambda: has_line(caplog, "ValueError: record 17", 'item="broken"'))


@pytest.mark.extended
async def test_work_that_ignores_a_stop_is_named(
    hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    may_end = threading.Event()

    def hang(recipe: Any) -> None:
        recipe.stop()
        may_end.wait(90)

    with pinfold.Client(hosts) as client:
        election = pinfold.LeaderElection(client, "/stuck")
        member = pinfold.partitioner(client, "/shards", "a", ["stuck"])
        runs = asyncio.gather(
            asyncio.to_thread(election.run, lambda _: hang(election)),
            asyncio.to_thread(member.run, lambda *_: hang(member)),
        )
        try:
            await eventually(lambda: has_line(caplog, "still running 30 s", 'path="/stuck"'))
            await eventually(lambda: has_line(caplog, "still running 30 s", 'item="stuck"'))
        finally:
            may_end.set()
            await runs
