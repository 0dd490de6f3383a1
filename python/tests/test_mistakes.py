"""Tests that an error names the likely mistake."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest

import pinfold
import pinfold.asyncio


@pytest.mark.parametrize(
    ("call", "nearest"),
    [
        (lambda app: app.task(len, max_atempts=2), "max_attempts"),
        (lambda app: app.task(len, max_retries=2), "max_attempts"),
        (lambda app: app.task(len, alias=["size"]), "aliases"),
        (lambda app: app.remote("a").options(timeLimit=2), "time_limit"),
        (lambda app: app.task(len).schedule(evry=60), "every"),
        (lambda app: app.add_schedule("a", "b", corn="@daily"), "cron"),
        (lambda app: app.worker(concurency=2), "concurrency"),
        (lambda app: pinfold.App("/a", host="a"), "hosts"),
        (lambda app: pinfold.App("/a", task_defaults={"timeout": 1}), "time_limit"),
        (lambda app: pinfold.Client("127.0.0.1:1", session_timeout=1), "session_timeout_ms"),
        (lambda app: pinfold.Server(datadir="a"), "data_dir"),
        (lambda app: pinfold.Lock(None, "/a", remove_when_emty=True), "remove_when_empty"),
        (lambda app: pinfold.Master(None, "/a", stratgy=None), "strategy"),
        (lambda app: pinfold.Worker(None, "/a", capcity=1), "capacity"),
        (lambda app: pinfold.TaskQueue(None, "/a", maxWaiting=1), "max_waiting"),
    ],
)
def test_misspelt_option_gets_a_suggestion(call: Callable[[Any], object], nearest: str) -> None:
    with closing(pinfold.App("/shop")) as app:
        with pytest.raises(TypeError, match=rf"Did you mean '{nearest}'\?$"):
            call(app)


def test_only_a_similar_option_is_suggested(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        queue = pinfold.TaskQueue(client, "/queue")
        with pytest.raises(TypeError, match="Did you mean 'delay_ms'"):
            queue.submit(b"", delay=1)
        with pytest.raises(TypeError, match=r"no option 'colour'; valid options are [\w, ]+$"):
            queue.submit(b"", colour=1)


def test_only_a_create_blames_the_parent(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        with pytest.raises(pinfold.NoNodeError, match="there is no parent /a ") as raised:
            client.create("/a/b")
        assert raised.value.path == "/a/b"
        with pytest.raises(pinfold.NoNodeError, match="the node does not exist"):
            client.delete("/a/b")
    with pinfold.Client(f"{hosts}/absent") as client:
        with pytest.raises(pinfold.NoNodeError, match="the chroot does not exist"):
            client.create("/a")


async def test_an_attempt_without_await_has_no_truth_value(hosts: str) -> None:
    async with pinfold.asyncio.Client(hosts) as client:
        attempt = pinfold.asyncio.Lock(client, "/lock").try_acquire()
        with pytest.raises(TypeError, match="await"):
            bool(attempt)
        task = asyncio.create_task(attempt)
        assert "pending" in repr(task)
        assert await task

        read = client.exists("/absent")
        assert read
        assert await read is None
