"""What tasks, their claims and their workers can do besides the plain case."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio
from pinfold import RecipeEventKind


async def test_options_of_a_task(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/queue")
        low = await settle(queue.submit(b"low"))
        high = await settle(queue.submit(b"high", priority=5, key="once"))
        assert await settle(queue.submit(b"again", key="once")) == high
        needy = await settle(queue.submit(b"needy", needs=("gpu",), priority=9))
        first = await settle(queue.claim("w"))
        assert (first.task, first.payload) == (high, b"high")
        able = await settle(queue.claim("w", ["gpu", "cpu"]))
        assert able.task == needy
        assert (await settle(queue.claim("w"))).task == low
        with pytest.raises(TypeError, match="no option 'prioritty'"):
            await settle(queue.submit(b"", prioritty=1))
        with pytest.raises(TypeError, match="needs must be a sequence"):
            await settle(queue.submit(b"", needs="gpu"))
        await refused(lambda: queue.submit(b"", backoff_factor=0.5), pinfold.InvalidArgumentError)
        await refused(lambda: queue.submit(b"", delay_ms=-1), pinfold.InvalidArgumentError)
        error = await refused(lambda: queue.submit(b"x" * 1_000_001), pinfold.InvalidArgumentError)
        assert "1000001" in str(error)
        assert "1000000" in str(error)


@pytest.mark.extended_except("sync")
async def test_many_tasks_and_what_becomes_of_them(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/queue")
        tasks = await settle(queue.submit_many([b"%d" % n for n in range(20)], max_attempts=1))
        results = await settle(queue.results())
        for n in range(20):
            claim = await settle(queue.claim("w"))
            assert (claim.task, claim.json()) == (tasks[n], n)
            await settle(claim.progress(b"half"))
            if n % 2:
                await settle(claim.complete_json({"square": n * n}))
            else:
                await settle(claim.fail("even", retryable=False))
        told = {}
        while len(told) < 20:
            event = await settle(results.next())
            told[event.task] = (event.kind, event.payload, event.reason)
        assert told[tasks[3]] == (RecipeEventKind.TASK_COMPLETED, b'{"square":9}', "")
        assert told[tasks[4]] == (RecipeEventKind.TASK_DEAD, b"", "even")
        await settle(results.close())


async def test_a_lost_claim_is_told(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/queue")
        task = await settle(queue.submit(b""))
        claim = await settle(queue.claim("w"))
        assert claim.reason is None
        await settle(client.delete(f"/queue/assign/w/{task}"))
        await refused(lambda: claim.complete(b""), pinfold.ClaimLostError)


async def test_workers_by_decorators(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app", "m")
        worker = module.Worker(client, "/app", "w", capacity=2)

        @worker.json_task
        def double(value: Any) -> Any:
            if value == "bad":
                raise pinfold.Fatal("will never do")
            return {"twice": value * 2} if value != "large" else "x" * 1_000_001

        assert double(4) == {"twice": 8}
        await settle(master.start())
        await settle(worker.start())
        queue = module.TaskQueue(client, "/app")
        good = await settle(queue.submit_json(21))
        assert (await settle(queue.result(good))).result == b'{"twice":42}'
        assert await settle(queue.result_json(good)) == {"twice": 42}
        for payload, said in (
            (b'"bad"', "Fatal: will never do"),
            (b"no json", "JSONDecodeError"),
            (b'"large"', "limit is 1000000"),
        ):
            task = await settle(queue.submit(payload))
            error = await refused(lambda task=task: queue.result(task), pinfold.TaskFailedError)
            assert said in str(error)
            assert task in str(error)
        letters = await settle(queue.dead_letters())
        assert [letter.attempt for letter in letters] == [1, 1, 1]
        # It is alive after all of that.
        again = await settle(queue.submit_json(1))
        assert (await settle(queue.result(again))).worker == "w"
        await settle(queue.drain_worker("w", timeout=20))
        held = await settle(queue.submit_json(2))
        await refused(lambda: queue.result(held, timeout=0.1), pinfold.CallTimeoutError)
        await settle(queue.resume_worker("w"))
        assert await settle(queue.result_json(held, timeout=20)) == {"twice": 4}
        await settle(worker.drain())
        await settle(worker.wait())
        await settle(master.stop())


async def test_a_strategy_of_ones_own(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    asked: list[Any] = []

    def choose(task: pinfold.WaitingTask, workers: list[pinfold.FreeWorker]) -> str | None:
        asked.append((task, workers))
        if len(workers) < 2:
            return None
        return "a" if task.size == 4 else "b"

    async def choose_later(task: Any, workers: Any) -> str | None:
        await asyncio.sleep(0)
        return choose(task, workers)

    strategy = choose if module is pinfold else choose_later
    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app", "m", strategy=strategy)
        await settle(master.start())
        queue = module.TaskQueue(client, "/app")
        tasks = await settle(queue.submit_many([b"to a", b"to b!", b"to a"]))
        workers = [
            module.Worker(client, "/app", id, lambda assignment: assignment.payload, capacity=2)
            for id in "ab"
        ]
        for worker in workers:
            await settle(worker.start())
        results = [await settle(queue.result(task, timeout=20)) for task in tasks]
        assert [result.worker for result in results] == ["a", "b", "a"]
        assert asked[0][0] == (tasks[0], 0, 1, [], 4)
        assert asked[0][1][0][1:] == (0, 2, [])
        await settle(master.stop())


@pytest.mark.parametrize("thrown", [ValueError, SystemExit, asyncio.CancelledError])
async def test_a_strategy_that_fails(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture, thrown: type[BaseException]
) -> None:
    module = flavour.module
    asked: list[int] = []

    def choose(task: pinfold.WaitingTask, workers: list[pinfold.FreeWorker]) -> str | None:
        asked.append(len(workers))
        if len(workers) == 1:
            raise thrown("no idea")
        return "somebody" if len(workers) == 2 else "w"

    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app", "m", strategy=choose)
        await settle(master.start())
        queue = module.TaskQueue(client, "/app")
        task = await settle(queue.submit(b""))
        # The task waits, and is asked about again with each worker that comes.
        for count, id in enumerate("wxy", start=1):
            await settle(module.Worker(client, "/app", id, lambda _: b"done").start())
            while asked[-1:] != [count]:
                await settle(client.sync("/"))
        assert (await settle(queue.result(task, timeout=20))).worker == "w"
        assert [record.exc_info[1].args[0] for record in caplog.records] == [
            "no idea",
            "the strategy chose 'somebody', which is not an eligible worker for the job",
        ]
        await settle(master.stop())


async def test_a_handler_gives_a_task_back(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    attempts: list[int] = []

    def handler(assignment: Any) -> bytes:
        attempts.append(assignment.attempt)
        if len(attempts) < 3:
            raise pinfold.GiveBack
        return b"done"

    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app", "m")
        worker = module.Worker(client, "/app", "w", handler)
        await settle(master.start())
        await settle(worker.start())
        queue = module.TaskQueue(client, "/app")
        task = await settle(queue.submit(b"", max_attempts=1))
        assert (await settle(queue.result(task, timeout=20))).result == b"done"
        assert attempts == [1, 1, 1]
        await settle(worker.stop())
        await settle(master.stop())


async def test_a_function_for_each_name(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client:
        worker = module.Worker(client, "/app", "w")
        with pytest.raises(TypeError, match="has no handler"):
            await settle(worker.start())

        @worker.task(name="shout")
        def shout(assignment: Any) -> bytes:
            return assignment.payload.upper()

        @worker.json_task(name="double")
        def double(number: int) -> int:
            return number * 2

        with pytest.raises(ValueError, match="'double'"):
            worker.task(shout, name="double")
        with pytest.raises(TypeError, match="name='shout'"):
            worker.task("shout")
        await settle(module.Master(client, "/app", "m").start())
        await settle(worker.start())
        with pytest.raises(RuntimeError, match="has already started"):
            worker.task(shout)
        queue = module.TaskQueue(client, "/app")
        plain = await settle(queue.submit(b"plain"))
        for name, payload, result in (("shout", b"hello", b"HELLO"), ("double", b"21", b"42")):
            task = await settle(queue.submit(payload, name=name))
            assert (await settle(queue.result(task, timeout=20))).result == result
        unknown = await settle(queue.submit(b"", name="paint"))
        other = module.Worker(client, "/app", "other")

        @other.task
        def rest(assignment: Any) -> bytes:
            return assignment.name.encode()

        assert other.task(name="spare")(shout) is shout
        with pytest.raises(ValueError, match="unnamed tasks"):
            other.json_task(double)
        await settle(other.start())
        done = await settle(queue.result(plain, timeout=20))
        assert (done.worker, done.result) == ("other", b"")
        assert (await settle(queue.status(unknown))).state == "waiting"
        claim = await settle(queue.claim("painter", ["paint()"]))
        assert (claim.task, claim.name) == (unknown, "paint")
        await settle(claim.release())


async def test_what_was_raised_is_in_the_log_and_in_the_letter(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    module = flavour.module
    events = flavour.stream()

    def missing() -> None:
        {}["missing"]

    async with flavour.open(hosts) as client:
        worker = module.Worker(client, "/app", "w", on_event=events.put)
        worker.json_task(lambda _: missing(), name="look")
        await settle(module.Master(client, "/app", "m").start())
        await settle(worker.start())
        queue = module.TaskQueue(client, "/app")
        task = await settle(queue.submit_json(1, name="look", max_attempts=1))
        await refused(lambda: queue.result(task, timeout=20), pinfold.TaskFailedError)
        (letter,) = await settle(queue.dead_letters())
        assert letter[:5] == (task, 1, "w", "failed", "KeyError: 'missing'")
        assert letter[7:] == (letter.name, letter.trace)
        assert letter.name == "look"
        lines = letter.trace.splitlines()
        assert "test_tasks.py" in lines[1]
        assert (lines[0], lines[-1]) == ("Traceback (most recent call last):", letter.reason)
        assert letter.trace.count("def ") == 0
        assert "in missing" in letter.trace
        assert "in missing" in repr(letter)
        assert f"attempt 1 of job {task} failed on worker w" in caplog.text
        assert "in missing" in caplog.text
        while (event := await settle(events.next())).kind is not RecipeEventKind.TASK_FAILED:
            pass
        assert (event.task, event.attempt, event.reason) == (task, 1, letter.reason)
        assert event.payload.decode() == letter.trace


async def test_a_task_that_is_taken_away_is_cancelled(hosts: str) -> None:
    module = pinfold.asyncio
    began: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
    reasons: asyncio.Queue[str | None] = asyncio.Queue()
    async with module.Client(hosts) as client, module.Master(client, "/app", "m"):
        worker = module.Worker(client, "/app", "w")

        @worker.task
        async def handler(assignment: Any) -> bytes:
            if assignment.attempt > 1:
                return b"second"
            await assignment.progress(b"began")
            began.set_result(assignment)
            try:
                await asyncio.Event().wait()
            finally:
                reasons.put_nowait(assignment.reason)
            return b"never"

        async with worker:
            queue = module.TaskQueue(client, "/app")
            task = await queue.submit(b"", start_to_close_ms=200, initial_backoff_ms=0)
            assignment = await began
            assert "deadline" in (await reasons.get() or "")
            assert assignment.revoked
            with pytest.raises(pinfold.ClaimLostError):
                await assignment.progress(b"late")
            assert (await queue.result(task)).result == b"second"


async def test_a_queue_is_looked_after(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        queue = flavour.module.TaskQueue(client, "/queue")
        tasks = await settle(queue.submit_many([b"a", b"b", b"c"], priority=3))
        assert await settle(queue.cancel(tasks[1], "not wanted")) is True
        claim = await settle(flavour.module.TaskQueue(other, "/queue").claim("w"))
        status = await settle(queue.status(claim.task))
        assert status == pinfold.TaskStatus(claim.task, "assigned", 1, "w", "", "", "")
        progress = await settle(queue.progress(claim.task))
        await settle(claim.progress(b"half"))
        event = await settle(progress.next())
        assert (event.kind, event.worker) == (RecipeEventKind.TASK_PROGRESS, "w")
        assert event.payload == b"half"
        assert await settle(queue.cancel(claim.task)) is True
        await refused(lambda: claim.complete(b""), pinfold.ClaimLostError)
        assert await settle(progress.next()) is None
        letters = await settle(queue.dead_letters())
        assert [letter.task for letter in letters] == [tasks[0], tasks[1]]
        assert (letters[1].cause, letters[1].payload) == ("cancelled", b"b")
        assert "not wanted" in letters[1].reason
        assert await settle(queue.dead_letters(after=tasks[0], limit=1)) == letters[1:]
        again = await settle(queue.replay(tasks[0]))
        await refused(lambda: queue.replay(tasks[0]), pinfold.NoNodeError)

        await settle(queue.pause())
        assert await settle(queue.is_paused()) is True
        metrics = await settle(queue.metrics())
        assert (metrics.waiting, metrics.dead, metrics.is_paused) == (2, 1, True)
        assert metrics.oldest_waiting_ms >= 0
        assert metrics.waited_count == 0
        await settle(queue.resume())
        for task in (tasks[2], again):
            claim = await settle(queue.claim("w2"))
            assert claim.task == task
            await settle(claim.complete(b""))
        counts = await settle(queue.drain())
        assert (counts.waiting, counts.assigned, counts.done) == (0, 0, 2)
        assert await settle(queue.cancel(again)) is False
        assert await settle(queue.forget(again)) is True
        assert await settle(queue.status(again)) is None
        await refused(lambda: queue.result(again), pinfold.NoNodeError)
        assert await settle(queue.forget(again)) is False
        assert await settle(queue.forget_results(3_600_000)) == 0
        assert await settle(queue.forget_dead(0)) == 1


async def test_waits_have_a_limit(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        queue = module.TaskQueue(client, "/queue")
        barrier = module.Barrier(client, "/barrier")
        election = module.LeaderElection(client, "/election")
        await settle(barrier.set())
        leader = await settle(module.LeaderElection(other, "/election").campaign())
        for wait in (
            lambda: queue.claim("w", timeout=0.01),
            lambda: barrier.wait(timeout=0.01),
            lambda: module.DoubleBarrier(client, "/double", 2).enter(timeout=0.01),
            lambda: election.campaign(timeout=0.01),
        ):
            await refused(wait, pinfold.CallTimeoutError)
        items = ["shard"]
        members = [
            await settle(module.Group(other, "/group").join("me")),
            await settle(module.partitioner(other, "/shards", "me", items)),
            await settle(module.Worker(other, "/app", "me", lambda _: None).start()),
        ]
        for wait in (
            lambda: module.Group(client, "/group").join("me", timeout=0.01),
            lambda: module.partitioner(client, "/shards", "me", items, timeout=0.01),
            lambda: module.Worker(client, "/app", "me", lambda _: None).start(timeout=0.01),
        ):
            await refused(wait, pinfold.CallTimeoutError)
        assert len(members) == 3
        task = await settle(queue.submit(b""))
        await refused(lambda: queue.result(task, timeout=0.01), pinfold.CallTimeoutError)
        await refused(lambda: queue.drain(timeout=0.01), pinfold.CallTimeoutError)
        # What was given up stands in nobody's way.
        assert (await settle(queue.claim("w", timeout=20))).task == task
        while len(await settle(election.candidates())) > 1:
            pass
        await settle(leader.resign())


async def test_a_cancelled_wait_goes_on_nowhere(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client:
        await client.create("/taken")
        await client.create("/taken/child")
        node = await module.persistent_node(client, "/taken")
        queue = module.TaskQueue(client, "/queue")
        task = await queue.submit(b"")
        for wait in (queue.result(task), queue.result_json(task), queue.drain(), node.kept()):
            wait.cancel()
        # The operations end with their waits, not with the client.
        while client._waiting:
            await client.sync("/")


async def test_the_scope_of_a_claim(flavour: Flavour, hosts: str) -> None:
    async def leave(claim: Any, error: BaseException | None) -> None:
        done = claim.__aexit__ if hasattr(claim, "__aexit__") else claim.__exit__
        await settle(done(type(error), error, None))

    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/queue")
        task = await settle(queue.submit(b"", max_attempts=5, initial_backoff_ms=0))
        # How the block ends, and the attempt that it was: one that says nothing does not count.
        for error, attempt in ((ValueError("bad"), 1), (None, 2), (pinfold.Fatal("never"), 2)):
            claim = await settle(queue.claim("w"))
            assert claim.attempt == attempt
            await leave(claim, error)
            assert not claim.held
        failed = await refused(lambda: queue.result(task), pinfold.TaskFailedError)
        assert "Fatal: never" in str(failed)


async def test_workers_need_no_names(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app")
        workers = [module.Worker(client, "/app", handler=lambda _: b"done") for _ in range(2)]
        assert len({master.id, *(worker.id for worker in workers)}) == 3
        for worker in workers:
            await settle(worker.start())
        queue = module.TaskQueue(client, "/app")
        task = await settle(queue.submit(b""))
        assert "no master" in (await settle(queue.status(task))).waits_for
        await settle(master.start())
        result = await settle(queue.result(task, timeout=20))
        assert result.worker in {worker.id for worker in workers}
        claimed = await settle(module.TaskQueue(client, "/other").submit(b"x"))
        claim = await settle(module.TaskQueue(client, "/other").claim(timeout=20))
        assert claim.task == claimed
        await settle(claim.complete(b""))
        metrics = await settle(module.TaskQueue(client, "/other").metrics())
        assert 50 < metrics.done_bytes < 500
        assert metrics._asdict()["done_bytes"] == metrics.done_bytes


async def test_a_stop_finishes_what_is_in_hand(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    gate = threading.Event()
    begun = threading.Event()

    def handler(assignment: Any) -> bytes:
        begun.set()
        gate.wait(20)
        return b"finished"

    async def coroutine(assignment: Any) -> bytes:
        return await asyncio.to_thread(handler, assignment)

    own = handler if module is pinfold else coroutine
    async with flavour.open(hosts) as client:
        await settle(module.Master(client, "/app").start())
        queue = module.TaskQueue(client, "/app")
        worker = module.Worker(client, "/app", handler=own)
        await settle(worker.start())
        task = await settle(queue.submit(b""))
        await asyncio.to_thread(begun.wait, 20)
        threading.Timer(0.2, gate.set).start()
        # As the end of a `with` block does.
        await settle(worker._leave())
        assert (await settle(queue.result(task, timeout=20))).result == b"finished"
