"""The Python holder of the outages scenario. See ../src/outages/holders.rs for the protocol.

The lock and the election use the asyncio client, which can make calls in bursts. The partitioner
and the queue's consumer use the blocking client.
"""

import asyncio
import contextlib
import itertools
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator

import pinfold
import pinfold.asyncio
from pinfold import MultiOp

ITEMS = ["a", "b", "c"]
STEP_S = 0.15
INTERRUPTED_STEP_S = 1.5
RETRY_DELAY_S = 0.1
STEPS_PER_TURN = 3
STEPS_PER_BURST = 20
BURST_WRITES = 200
BATCH_CALLS = 2
PAUSED_BATCH_CALLS = 30

log = logging.getLogger("holder")
steps = itertools.count(1)
batches = itertools.count(1)
is_pause_requested = False
pauses = 0


def entry(resource: str, token: int, event: object) -> MultiOp:
    line = f"{resource} python {token} {event}"
    return MultiOp.create("/holders/journal/entry-", line.encode(), "persistent_sequential")


def checkpoint(resource: str, token: int, value: int) -> list[MultiOp]:
    store = MultiOp.set(f"/holders/checkpoints/{resource}", b"%d" % value)
    return [store, entry(resource, token, value)]


@contextlib.contextmanager
def logging_errors(resource: str) -> Iterator[None]:
    try:
        yield
    except pinfold.Error as error:
        log.warning("%s: %r", resource, error)


def request_pause() -> None:
    global is_pause_requested
    is_pause_requested = True


def pause_if_requested() -> None:
    global is_pause_requested, pauses
    if is_pause_requested:
        is_pause_requested = False
        pauses += 1
        os.kill(os.getpid(), signal.SIGSTOP)


async def start_batch(
    client: pinfold.asyncio.Client, resource: str, hold: pinfold.asyncio.Hold
) -> None:
    """Makes counter and queue calls without waiting for them, and records their session."""
    batch = next(batches)
    is_pausing = is_pause_requested
    counter = pinfold.asyncio.Counter(client, f"/holders/counters/python-{resource}")
    queue = pinfold.asyncio.LockingQueue(client, "/holders/queue")

    calls: list[Awaitable[None]] = []
    for index in range(PAUSED_BATCH_CALLS if is_pausing else BATCH_CALLS):
        call = batch * 1000 + index
        calls += [counter.set(call), queue.put(b"python-%d" % call)]
    asyncio.gather(*calls, return_exceptions=True)

    path = f"/holders/batches/python-{batch}"
    await hold.write([MultiOp.create(path), MultiOp.create(f"{path}/session", mode="ephemeral")])
    if is_pausing:
        pause_if_requested()


async def take_turn(
    client: pinfold.asyncio.Client, resource: str, hold: pinfold.asyncio.Hold
) -> None:
    """Does the work of the lock's holder or of the leader."""
    value = int((await client.get(f"/holders/checkpoints/{resource}")).data or b"0")
    await start_batch(client, resource, hold)

    for _ in range(STEPS_PER_TURN):
        if not hold.held:
            return
        await asyncio.sleep(STEP_S)
        count = BURST_WRITES if next(steps) % STEPS_PER_BURST == 0 else 1
        values = range(value + 1, value + count + 1)
        await asyncio.gather(*[hold.write(checkpoint(resource, hold.token, it)) for it in values])
        value += count


async def keep_locking(client: pinfold.asyncio.Client) -> None:
    lock = pinfold.asyncio.Lock(client, "/holders/lock")
    while True:
        with logging_errors("lock"):
            async with lock.hold() as hold:
                await take_turn(client, "lock", hold)
        await asyncio.sleep(RETRY_DELAY_S)


async def keep_leading(client: pinfold.asyncio.Client) -> None:
    election = pinfold.asyncio.LeaderElection(client, "/holders/election")
    while True:
        with logging_errors("election"):
            await election.run(lambda term: take_turn(client, "election", term))
        await asyncio.sleep(RETRY_DELAY_S)


def keep_consuming(client: pinfold.Client) -> None:
    queue = pinfold.LockingQueue(client, "/holders/queue")
    while True:
        with logging_errors("queue"):
            item = queue.consume()
            try:
                resource = f"queue:{item.data.decode()}"
                item.write([entry(resource, item.token, "started")])
                time.sleep(STEP_S / 3)
                item.complete([entry(resource, item.token, "completed")])
            finally:
                item.release()
        time.sleep(RETRY_DELAY_S)


def work_on_partition(
    client: pinfold.Client,
    shards: pinfold.Partitioner,
    gained: pinfold.RecipeEvent,
    stopping: threading.Event,
) -> None:
    resource = f"partition:{gained.item}"
    value = None
    while not stopping.is_set():
        pauses_before = pauses
        time.sleep(2 * STEP_S)
        if pauses != pauses_before:
            time.sleep(INTERRUPTED_STEP_S)

        with logging_errors(resource):
            if value is None:
                value = int(client.get(f"/holders/checkpoints/{resource}").data or b"0")
            value += 1
            shards.write(gained.item, checkpoint(resource, gained.token, value))


def keep_partitioning(client: pinfold.Client) -> None:
    workers: dict[str, tuple[threading.Thread, threading.Event]] = {}

    def stop(item: str) -> None:
        if item in workers:
            thread, stopping = workers.pop(item)
            stopping.set()
            thread.join()

    def start(gained: pinfold.RecipeEvent) -> None:
        if gained.item in workers:
            with logging_errors("journal"):
                client.multi([entry(f"partition:{gained.item}", gained.token, "doubled")])
            stop(gained.item)
        stopping = threading.Event()
        thread = spawn(work_on_partition, client, shards, gained, stopping)
        workers[gained.item] = thread, stopping

    while True:
        with logging_errors("partitioner"):
            shards = pinfold.partitioner(client, "/holders/shards", "python", ITEMS)
            break
        time.sleep(RETRY_DELAY_S)

    for event in shards:
        if event.kind == "partition_gained":
            start(event)
        elif event.kind in ("partition_revoked", "partition_lost"):
            stop(event.item)
            shards.release(event.item)
    raise RuntimeError("the partitioner has stopped")


def spawn(function: Callable[..., None], *arguments: object) -> threading.Thread:
    """Starts a thread whose failure ends the process."""

    def run() -> None:
        try:
            function(*arguments)
        except Exception:
            log.exception("%s failed", function.__name__)
            os._exit(1)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


async def main(hosts: str) -> None:
    logging.basicConfig(format="%(asctime)s %(message)s")
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, request_pause)

    blocking = pinfold.Client(hosts, session_timeout_ms=1_000, renew_session=True).connect()
    spawn(keep_consuming, blocking)
    spawn(keep_partitioning, blocking)
    async with pinfold.asyncio.Client(
        hosts, session_timeout_ms=1_000, renew_session=True
    ) as client:
        await asyncio.gather(keep_locking(client), keep_leading(client))


asyncio.run(main(sys.argv[1]))
