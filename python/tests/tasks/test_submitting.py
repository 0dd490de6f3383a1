"""Tests of keyed batches, timeouts, failure causes and the iterators of a task queue."""

from __future__ import annotations

import logging
import queue as queues
from typing import Any

import pytest
from conftest import Flavour, refused, settle

import pinfold


async def test_submit_many_takes_one_key_per_task(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue, payloads = flavour.module.TaskQueue(client, "/app"), [b"a", b"b"]
        tasks = await settle(queue.submit_many(payloads, keys=["a", "b"]))
        assert await settle(queue.submit_many(payloads, keys=["a", "b"])) == tasks
        invalid: list[dict[str, Any]] = [{"key": "c"}, {"keys": ["c"]}, {"keys": ["c", "c"]}]
        for options in invalid:
            with pytest.raises(pinfold.InvalidArgumentError, match="key"):
                await settle(queue.submit_many(payloads, **options))
        assert (await settle(queue.counts())).waiting == 2


async def test_calls_time_out_with_an_unknown_outcome(flavour: Flavour) -> None:
    with pinfold.Server() as server:
        async with flavour.open(server.address) as client:
            queue = flavour.module.TaskQueue(client, "/app")
            task = await settle(queue.submit(b""))
            server.pause_link()
            calls = [(queue.submit, b""), (queue.submit_many, [b""]), (queue.cancel, task)]
            for call, argument in calls:
                with pytest.raises(pinfold.CallTimeoutError) as raised:
                    await settle(call(argument, timeout=0.02))
                assert raised.value.outcome == "maybe_applied"
            await refused(lambda: queue.status(task, timeout=0.02), pinfold.CallTimeoutError)
            server.restore_link()


async def test_cause_is_reported_and_selects_replays(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/app")
        cancelled, failed = await settle(queue.submit_many([b"", b""], max_attempts=1))
        await settle(queue.cancel(cancelled))
        await settle((await settle(queue.claim())).fail("broken"))
        for task, cause in ((cancelled, "cancelled"), (failed, "failed")):
            with pytest.raises(pinfold.TaskFailedError) as raised:
                await settle(queue.result(task))
            assert raised.value.cause == cause
        await refused(lambda: queue.replay_dead(["broken"]), pinfold.InvalidArgumentError)
        assert len(await settle(queue.replay_dead(["failed"]))) == 1
        assert [letter.task for letter in await settle(queue.dead_letters())] == [cancelled]


async def test_progress_of_an_unknown_task_raises(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        progress = await settle(flavour.module.TaskQueue(client, "/app").progress("t-7"))
        for _ in range(2):
            assert "t-7" in str(await refused(progress.next, pinfold.NoNodeError))


async def test_results_are_read_only_a_little_ahead(flavour: Flavour, hosts: str) -> None:
    def record(result: str) -> bytes:
        return b'{"attempt":1,"worker":"w"}\n' + result.encode()

    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/app")
        await settle(queue.submit(b""))
        paths = [f"/app/results/t-{number:010}" for number in range(1, 401)]
        await settle(client.multi([pinfold.MultiOp.create(path, record("old")) for path in paths]))
        results = await settle(queue.results())
        await settle(results.next())
        # These round trips give an iterator without a limit the time to read all results.
        for _ in range(50):
            await settle(client.sync("/app"))
        await settle(client.set(paths[-1], record("new")))
        payloads = [(await settle(results.next())).payload for _ in paths[1:]]
        assert payloads.count(b"new") == 1


def test_dead_letter_is_logged_as_a_warning(hosts: str, monkeypatch: pytest.MonkeyPatch) -> None:
    records: queues.SimpleQueue[logging.LogRecord] = queues.SimpleQueue()
    monkeypatch.setattr(logging.getLogger("pinfold.recipes"), "handle", records.put)
    with pinfold.Client(hosts) as client:
        queue = pinfold.TaskQueue(client, "/app")
        task = queue.submit(b"")
        queue.cancel(task, "a reason to log")
        while "a reason to log" not in (record := records.get(timeout=60)).getMessage():
            pass
    assert record.levelno == logging.WARNING
    assert task in record.getMessage()


@pytest.mark.extended_except("sync")
async def test_claim_without_waiting_finds_a_task_among_many_workers(
    flavour: Flavour, hosts: str
) -> None:
    async with flavour.open(hosts) as other, flavour.open(hosts) as client:
        crowd = flavour.module.TaskQueue(other, "/app")
        await settle(crowd.submit_many([b""] * 10))
        claims = [await settle(crowd.claim(f"w{number}")) for number in range(10)]
        queue = flavour.module.TaskQueue(client, "/app")
        for _ in range(5):
            task = await settle(queue.submit(b""))
            claims.append(await settle(queue.claim("late", timeout=0)))
            assert claims[-1].task == task
        await refused(lambda: queue.claim("late", timeout=0), pinfold.CallTimeoutError)
