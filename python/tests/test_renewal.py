"""Tests of recovery from lost connections and expired sessions, and of what is logged."""

from __future__ import annotations

import asyncio
import logging
import signal
import statistics
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conftest import Flavour, settle
from replaceable_server import ReplaceableServer
from scripts import run

import pinfold
import pinfold.asyncio
from pinfold import RecipeEventKind, SessionState


async def read_until(stream: Any, wanted: Any) -> None:
    """Reads ``stream`` until an event, or the kind of an event, equals ``wanted``."""
    while True:
        event = await settle(stream.next(30))
        assert event is not None
        if wanted in (event, getattr(event, "kind", None)):
            return


async def test_renew_session_opens_a_new_session_and_keeps_watches(flavour: Flavour) -> None:
    server = ReplaceableServer()
    async with flavour.open(server.address, renew_session=True, **server.options) as client:
        states = client.states()
        first = client.session_id
        watch = await settle(client.add_watch("/a"))
        server.replace()
        await read_until(states, SessionState.EXPIRED)
        await settle(client.create("/a", b"new", timeout=30))
        assert client.session_id != first
        await read_until(watch, pinfold.EventKind.CREATED)
    server.running.stop()


async def test_watching_recipes_resume_in_a_new_session(flavour: Flavour) -> None:
    server, module = ReplaceableServer(), flavour.module
    async with flavour.open(server.address, **server.options) as client:
        await settle(client.create("/a", b"old"))
        cache = await settle(module.tree_cache(client, "/a"))
        members = await settle(module.Group(client, "/group").watch())
        leaders = await settle(module.LeaderElection(client, "/election").observe())
        partitions = await settle(module.partitioner(client, "/shares", "me", ["a"]))
        assert (await settle(leaders.next(30))).token == 0
        await read_until(cache, RecipeEventKind.INITIALIZED)
        await read_until(partitions, RecipeEventKind.PARTITION_GAINED)
        server.replace()
        await read_until(cache, RecipeEventKind.SESSION_RENEWED)
        await read_until(members, RecipeEventKind.SESSION_RENEWED)
        await read_until(partitions, RecipeEventKind.PARTITION_LOST)
        await read_until(partitions, RecipeEventKind.PARTITION_GAINED)
        assert await settle(module.TaskQueue(client, "/queue").submit(b""))
        async with flavour.open(server.address) as other:
            await settle(other.create("/a", b"new"))
            await read_until(cache, RecipeEventKind.NODE_ADDED)
            assert (await settle(cache.get("/a"))).data == b"new"
            await settle(module.LeaderElection(other, "/election").campaign(b"other"))
            while (await settle(leaders.next(30))).data != b"other":
                pass
    server.running.stop()


async def test_cache_merges_unread_changes_to_a_znode(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        await settle(client.create("/a"))
        cache = await settle(flavour.module.tree_cache(client, "/a"))
        await read_until(cache, RecipeEventKind.INITIALIZED)
        for number in range(100):
            await settle(client.set("/a", b"%d" % number))
        # Wait until the cache has seen the last write.
        while (await settle(cache.get("/a"))).data != b"99":
            pass
        change = await settle(cache.next(30))
        assert change.payload == b"99"
        assert await settle(cache.next(0)) is None
        await settle(cache.close())
        assert await settle(cache.next()) is None


async def test_blocked_event_loop_loses_its_lock(hosts: str) -> None:
    with pinfold.Client(hosts, host_silence_ms=300) as idle, pinfold.Client(hosts) as other:
        kept = pinfold.Lock(idle, "/kept").acquire()
        async with pinfold.asyncio.Client(hosts, host_silence_ms=300) as client:
            hold = await pinfold.asyncio.Lock(client, "/lock").acquire()
            # This synchronous call blocks the event loop.
            acquired = pinfold.Lock(other, "/lock").acquire(timeout=30)
            assert not hold.held
            acquired.release()
        # The synchronous client keeps its lock even though it is idle. Its dispatcher thread is
        # still running, which proves that the interpreter is responsive.
        assert kept.held


class LogCollector(logging.Handler):
    """A log handler that collects records and lets a test wait for them."""

    def __init__(self) -> None:
        super().__init__()
        self.records: list[logging.LogRecord] = []
        self.changed = threading.Condition()

    def emit(self, record: logging.LogRecord) -> None:
        with self.changed:
            self.records.append(record)
            self.changed.notify_all()

    def wait_for_record(self, level: int, text: str) -> bool:
        """Returns ``True`` if a record at ``level`` contains ``text``, waiting up to 30 seconds."""
        with self.changed:
            return self.changed.wait_for(
                lambda: any(
                    record.levelno == level and text in record.getMessage()
                    for record in self.records
                ),
                timeout=30,
            )


@pytest.fixture
def records() -> Iterator[LogCollector]:
    """Collects the records that the package logs during a test."""
    records, logger = LogCollector(), logging.getLogger("pinfold")
    level = logger.level
    logger.addHandler(records)
    logger.setLevel(logging.DEBUG)
    yield records
    logger.removeHandler(records)
    logger.setLevel(level)


def test_connection_and_session_changes_are_logged(records: LogCollector) -> None:
    server = ReplaceableServer()
    with pinfold.Client(server.address, **server.options):
        assert records.wait_for_record(logging.INFO, f"established with {server.address}")
        server.replace()
        assert records.wait_for_record(logging.WARNING, f"lost the connection to {server.address}")
        assert records.wait_for_record(logging.WARNING, "expired")
    server.running.stop()
    assert {record.name.partition(".")[0] for record in records.records} == {"pinfold"}


def test_stalled_workers_and_tasks_log_a_warning(hosts: str, records: LogCollector) -> None:
    with pinfold.Client(hosts) as client, pinfold.Client(hosts) as other:
        pinfold.submit(client, "/unserved", b"")
        namesake = pinfold.Worker(other, "/app", "w", lambda _: None)
        with ThreadPoolExecutor() as pool, pinfold.Worker(client, "/app", "w", lambda _: None):
            started = pool.submit(namesake.start, timeout=100)
            assert records.wait_for_record(logging.WARNING, "the name is in use by another client")
            assert records.wait_for_record(logging.WARNING, "this worker receives no jobs")
            assert records.wait_for_record(logging.WARNING, "a submitted job is still waiting")
            assert not started.done()
        started.result()
        namesake.stop()


@pytest.mark.extended
def test_warning_about_many_results_names_the_option(hosts: str, records: LogCollector) -> None:
    with pinfold.Client(hosts) as client:
        client.create("/app")
        client.create("/app/results")
        with client.pipeline() as many:
            for number in range(10_000):
                many.create(f"/app/results/t-{number:010}")
        with pinfold.Master(client, "/app", "m"):
            assert records.wait_for_record(logging.WARNING, "keep_results_ms")


@pytest.mark.extended
def test_forked_child_forwards_its_own_log_records(hosts: str) -> None:
    script = """
        import logging, os, sys, warnings
        import pinfold
        warnings.simplefilter("ignore")
        logging.basicConfig(level=logging.INFO, format="%(process)d %(message)s")
        with pinfold.Client(sys.argv[1]):
            child = os.fork()
            if child == 0:
                with pinfold.Client(sys.argv[1]):
                    sys.exit()
            os.waitpid(child, 0)
    """
    connected = [
        line for line in run(script, hosts).stderr.splitlines() if "established with" in line
    ]
    assert len({line.split()[0] for line in connected}) == 2


HOLDER = """
    import sys
    import pinfold
    with pinfold.Client(sys.argv[1], session_timeout_ms=500) as client:
        hold = pinfold.Lock(client, "/lock").acquire()
        print("holds", flush=True)
        while not (lost := hold.wait_lost(0.3)) and hold.held:
            pass
        print(lost, hold.held)
"""


async def test_reads_resume_quickly_after_a_lost_connection(flavour: Flavour) -> None:
    stop = threading.Event()

    def read_in_thread(client: Any) -> None:
        while not stop.is_set():
            client.get("/")

    async def read(client: Any) -> None:
        while not stop.is_set():
            await client.get("/")

    durations = []
    with pinfold.Server() as server:
        async with flavour.open(server.address) as client:
            loop = asyncio.get_running_loop()
            # The readers run continuously, so the test fails if any read sees a connection error.
            reading = [
                loop.run_in_executor(None, read_in_thread, client)
                if flavour.module is pinfold
                else asyncio.ensure_future(read(client))
                for _ in range(5)
            ]
            for _ in range(11):
                await settle(client.get("/"))
                server.cut_link(client.session_id)
                server.restore_link(client.session_id)
                started = time.monotonic()
                await settle(client.get("/"))
                durations.append(time.monotonic() - started)
            stop.set()
            await asyncio.gather(*reading)
    # Recovery should take only a backoff of a few milliseconds and a few round trips.
    assert statistics.median(durations) < 0.4


def test_process_resumed_after_sigstop_sees_that_its_lock_is_lost() -> None:
    with pinfold.Server(tick_time_ms=250) as server, pinfold.Client(server.address) as other:
        command = [sys.executable, "-c", textwrap.dedent(HOLDER), server.address]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as holder:
            assert holder.stdout
            assert holder.stdout.readline() == "holds\n"
            holder.send_signal(signal.SIGSTOP)
            with pinfold.Lock(other, "/lock").hold(timeout=60):
                holder.send_signal(signal.SIGCONT)
                assert holder.communicate(timeout=60)[0] == "True False\n"
