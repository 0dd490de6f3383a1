"""Tests the tasks of store.py in several ways. The pinfold package provides the fixtures."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from store import app, quote, total

import pinfold

Fixture = Callable[[pinfold.App], Any]


# [readme worker
def test_total_on_a_worker(pinfold_worker: Fixture) -> None:
    pinfold_worker(app)
    assert total.submit([1, 2]).result(timeout=30) == 3


# readme]
# [readme loop
@pytest.mark.usefixtures("pinfold_server")
def test_total_on_the_same_loop() -> None:
    async def check() -> None:
        async with app.worker():
            job = await total.submit_async([1, 2])
            assert await job.result_async(timeout=30) == 3

    asyncio.run(check())


# readme]
# [readme stub
def test_quote(pinfold_worker: Fixture) -> None:
    stubs = pinfold.App("/store")

    @stubs.task
    def shipping_cost(country: str) -> int:
        return 5

    pinfold_worker(app)
    pinfold_worker(stubs)
    assert quote(20, "NZ").result(timeout=30) == 25


# readme]
# [readme modes
def test_total(pinfold_eager: Fixture) -> None:
    pinfold_eager(app)
    assert total.submit([1, 2]).result() == 3


def test_total_is_submitted(pinfold_recording: Fixture) -> None:
    jobs = pinfold_recording(app)
    total.submit([1, 2])
    assert [(job.name, job.args) for job in jobs] == [("total", ([1, 2],))]


# readme]
