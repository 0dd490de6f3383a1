"""Tests how long an asyncio `run` waits for the executor call of another task."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator

import pytest

import pinfold.asyncio
from pinfold._client import executors

PATIENCE = 20


@pytest.fixture
def release() -> Iterator[threading.Event]:
    event = threading.Event()
    yield event
    event.set()


async def test_run_that_returns_does_not_wait_for_a_background_task(
    hosts: str, release: threading.Event
) -> None:
    background = []

    async def lead(_: pinfold.Hold) -> str:
        background.append(asyncio.create_task(asyncio.to_thread(release.wait, PATIENCE)))
        await asyncio.sleep(0)
        return "migrated"

    async with pinfold.asyncio.Client(hosts) as client:
        assert await pinfold.asyncio.LeaderElection(client, "/election").run(lead) == "migrated"
        assert not background[0].done()
        release.set()
        assert await background[0]


async def test_cancelled_run_waits_a_limited_time_for_a_shielded_step(
    hosts: str,
    release: threading.Event,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(executors, "HUNG_SECONDS", 0.3)
    loop, started, steps = asyncio.get_running_loop(), asyncio.Event(), []

    def step() -> bool:
        loop.call_soon_threadsafe(started.set)
        return release.wait(PATIENCE)

    async def lead(_: pinfold.Hold) -> None:
        steps.append(asyncio.create_task(asyncio.to_thread(step)))
        await asyncio.shield(steps[0])

    async with pinfold.asyncio.Client(hosts) as client:
        run = asyncio.create_task(pinfold.asyncio.LeaderElection(client, "/election").run(lead))
        await started.wait()
        cancelled_at = loop.time()
        run.cancel()
        await asyncio.wait([run])
        assert loop.time() - cancelled_at >= 0.25
        assert "no longer waits for it" in caplog.text
        release.set()
        assert await steps[0]
