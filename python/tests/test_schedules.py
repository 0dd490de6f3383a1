"""Tests of schedules, which submit tasks at recurring times."""

from __future__ import annotations

import pytest
from conftest import Flavour, refused, settle

import pinfold
from pinfold import MissedTimes


async def test_master_submits_a_task_each_time_a_schedule_is_due(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client:
        schedules = flavour.module.Schedules(client, "/app")
        await settle(schedules.add("often", b"look around", every_ms=100, priority=3))
        master = await settle(flavour.module.Master(client, "/app", "m").start())
        queue = flavour.module.TaskQueue(client, "/app")
        claims = [await settle(queue.claim("w")) for _ in range(3)]
        assert [claim.payload for claim in claims] == [b"look around"] * 3
        assert len({claim.task for claim in claims}) == 3
        (often,) = await settle(schedules.list())
        assert often.last_ms > 0
        assert often.next_ms > often.last_ms
        await settle(master.stop())


async def test_skip_overlap_submits_nothing_while_a_task_is_unfinished(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as client:
        schedules = flavour.module.Schedules(client, "/app")
        await settle(schedules.add("single", b"single", every_ms=100, skip_overlap=True))
        await settle(schedules.add("often", b"often", every_ms=100, timeout=30))
        master = await settle(flavour.module.Master(client, "/app", "m").start())
        queue = flavour.module.TaskQueue(client, "/app")
        claims = [await settle(queue.claim("w"))]
        while claims[-1].payload != b"single":
            claims.append(await settle(queue.claim("w")))
        claims += [await settle(queue.claim("w")) for _ in range(4)]
        assert [claim.payload for claim in claims].count(b"single") == 1
        await settle(master.stop())


async def test_schedule_can_be_listed_run_paused_and_removed(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        schedules = flavour.module.Schedules(client, "/app")
        assert await settle(schedules.list()) == []
        timing = {"cron": "30 2 * * *", "zone": "Europe/Berlin", "missed": MissedTimes.SKIP}
        for _ in range(2):
            await settle(schedules.add("nightly", b"report", **timing))
        (nightly,) = await settle(schedules.list())
        assert isinstance(nightly, pinfold.Schedule)
        assert nightly[:6] == ("nightly", "30 2 * * *", "Europe/Berlin", 0, "skip", False)
        assert (nightly.last_ms, nightly.payload) == (0, b"report")
        task = await settle(schedules.run("nightly"))
        queue = flavour.module.TaskQueue(client, "/app")
        assert (await settle(queue.claim("w"))).task == task
        await settle(schedules.pause("nightly"))
        (nightly,) = await settle(schedules.list())
        assert (nightly.is_paused, nightly.next_ms) == (True, 0)
        await settle(schedules.resume("nightly"))
        assert await settle(schedules.remove("nightly")) is True
        assert await settle(schedules.remove("nightly")) is False
        await refused(lambda: schedules.run("nightly"), pinfold.NoNodeError)


@pytest.mark.parametrize(
    ("timing", "expected"),
    [
        ({}, "either cron"),
        ({"cron": "@daily", "every_ms": 100}, "either cron"),
        ({"cron": "0 24 * * *"}, "hour"),
        ({"cron": "0 0 30 2 *"}, "never due"),
        ({"cron": "@daily", "zone": "Mars/Olympus"}, "zone"),
        ({"every_ms": 1}, "every_ms"),
        ({"every_ms": 100, "key": "k"}, "key"),
    ],
)
async def test_invalid_schedule_error_names_the_problem(
    flavour: Flavour, hosts: str, timing: dict[str, object], expected: str
) -> None:
    async with flavour.open(hosts) as client:
        schedules = flavour.module.Schedules(client, "/app")
        error = await refused(
            lambda: schedules.add("a", b"", **timing), pinfold.InvalidArgumentError
        )
        assert expected in str(error)
