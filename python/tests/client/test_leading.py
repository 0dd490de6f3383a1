"""Tests `LeaderElection.run`, and loops over `terms()` whose leaders write."""

from __future__ import annotations

import asyncio
import signal
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, suppress
from typing import Any

import pytest
from conftest import Flavour, settle
from polling import eventually
from scripts import GEVENT_SCRIPT
from scripts import run as run_script

import pinfold
import pinfold.asyncio
from pinfold import MultiOp

WRITE = [MultiOp.set("/", b"written")]


@pytest.fixture
def rival(hosts: str) -> Iterator[pinfold.Client]:
    with pinfold.Client(hosts) as client:
        yield client


@pytest.fixture
def server() -> Iterator[pinfold.Server]:
    with pinfold.Server() as server:
        yield server


async def run(election: Any, work: Callable[[Any], Awaitable[Any]], **options: Any) -> Any:
    """Runs an election of either client. The synchronous one gets its own thread."""
    if isinstance(election, pinfold.asyncio.LeaderElection):
        return await election.run(work, **options)
    return await asyncio.to_thread(election.run, lambda term: asyncio.run(work(term)), **options)


async def test_run_resigns_and_passes_on_the_outcome(flavour: Flavour, hosts: str) -> None:
    async def succeed(_: Any) -> bytes:
        return (await settle(election.leader())).data

    async def fail(term: Any) -> None:
        await settle(term.write([MultiOp.delete("/absent")]))

    async def resign_and_fail(term: Any) -> None:
        await settle(term.resign())
        await settle(client.get("/absent"))

    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        assert await run(election, succeed, data=b"me") == b"me"
        assert await settle(election.candidates()) == []
        for work in (fail, resign_and_fail):
            with pytest.raises(pinfold.NoNodeError):
                await run(election, work)
            assert await settle(election.candidates()) == []


@pytest.mark.parametrize("reaction", ["return", "write", "wrap", "with"])
async def test_run_campaigns_again_after_a_loss(
    flavour: Flavour, hosts: str, rival: pinfold.Client, reaction: str
) -> None:
    tokens: list[int] = []

    async def lose(term: Any) -> None:
        rival.delete(term.path)
        try:
            await settle(term.wait_lost() if reaction == "return" else term.write(WRITE))
        except pinfold.Error as error:
            if reaction == "wrap":
                raise RuntimeError("the step has failed") from error
            raise

    async def work(term: Any) -> int:
        tokens.append(term.token)
        if len(tokens) > 1:
            await settle(term.write(WRITE))
        elif reaction != "with":
            await lose(term)
        elif flavour.module is pinfold:
            with term:
                await lose(term)
        else:
            async with term:
                await lose(term)
        return term.token

    async with flavour.open(hosts) as client:
        assert await run(flavour.module.LeaderElection(client, "/election"), work) > tokens[0]


async def test_run_raises_an_error_that_the_loss_did_not_cause(
    flavour: Flavour, hosts: str, rival: pinfold.Client
) -> None:
    async def work(term: Any) -> None:
        rival.delete(term.path)
        try:
            await settle(term.wait_lost())
        finally:
            raise LookupError

    async with flavour.open(hosts) as client:
        with pytest.raises(LookupError):
            await run(flavour.module.LeaderElection(client, "/election"), work)


async def test_a_loss_and_a_stop_cancel_asyncio_work(hosts: str) -> None:
    tokens: list[int] = []

    async def work(term: pinfold.asyncio.Term) -> None:
        tokens.append(term.token)
        await settle(client.delete(term.path) if len(tokens) == 1 else election.stop())
        await asyncio.Event().wait()

    async with pinfold.asyncio.Client(hosts) as client:
        election = pinfold.asyncio.LeaderElection(client, "/election")
        await election.run(work)
    assert len(tokens) == 2


if sys.version_info >= (3, 11):

    async def test_run_survives_a_loss_after_a_failed_task_group(hosts: str) -> None:
        tokens: list[int] = []

        async def work(term: pinfold.asyncio.Term) -> None:
            tokens.append(term.token)
            if len(tokens) == 1:
                with suppress(Exception):
                    async with asyncio.TaskGroup() as group:
                        group.create_task(client.get("/absent"))
                await client.delete(term.path)
                await asyncio.Event().wait()

        async with pinfold.asyncio.Client(hosts) as client:
            await pinfold.asyncio.LeaderElection(client, "/election").run(work)
        assert len(tokens) == 2


async def test_run_survives_an_outage_during_a_write(
    flavour: Flavour, server: pinfold.Server
) -> None:
    terms: list[Any] = []

    async def work(term: Any) -> None:
        terms.append(term)
        if len(terms) == 1:
            server.pause_link()
        try:
            await settle(term.write(WRITE))
        finally:
            server.restore_link()

    async with flavour.open(server.address, renew_session=True, session_timeout_ms=4000) as client:
        await run(flavour.module.LeaderElection(client, "/election"), work)
    assert len(terms) > 1


@pytest.mark.parametrize("is_grouped", [False, True][: 1 + (sys.version_info >= (3, 11))])
def test_terms_survives_a_lost_connection(hosts: str, is_grouped: bool) -> None:
    def failure(*errors: Exception) -> Exception:
        return ExceptionGroup("steps", errors) if is_grouped else errors[-1]  # noqa: F821

    lost = pinfold.ConnectionLossError("the connection was lost")
    notices: list[str] = []
    with (
        pinfold.Client(hosts) as client,
        closing(pinfold.LeaderElection(client, "/election").terms()) as terms,
    ):
        with next(terms) as term:
            term.on_lost(notices.append)
            raise failure(lost)
        assert notices
        assert not term.held
        unrelated = failure(lost, LookupError())
        with pytest.raises(type(unrelated)), next(terms):
            raise unrelated


async def test_a_stopped_leader_resigns_after_its_last_step(flavour: Flavour, hosts: str) -> None:
    async def work(term: Any) -> None:
        election.stop()
        try:
            await settle(term.wait_lost())
        finally:
            assert not term.held
            await settle(term.write(WRITE))

    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        assert await run(election, work) is None
        assert await settle(election.candidates()) == []
        assert await run(election, work) is None
        assert (await settle(client.get("/"))).stat.version == 1


async def test_a_stop_does_not_hide_a_rejected_write(flavour: Flavour, hosts: str) -> None:
    async def work(term: Any) -> None:
        election.stop()
        try:
            await settle(term.wait_lost())
        finally:
            await settle(term.write([MultiOp.delete("/absent")]))

    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        with pytest.raises(pinfold.NoNodeError):
            await run(election, work)


@pytest.mark.parametrize("ending", ["stop", "close"])
async def test_a_waiting_candidate_withdraws(
    flavour: Flavour, hosts: str, rival: pinfold.Client, ending: str
) -> None:
    theirs = pinfold.LeaderElection(rival, "/election")
    theirs.campaign()
    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        running = asyncio.create_task(run(election, pytest.fail))
        await eventually(lambda: len(theirs.candidates()) == 2)
        await settle(election.stop() if ending == "stop" else client.close())
        assert await running is None
        await eventually(lambda: len(theirs.candidates()) == 1)


async def test_a_cancelled_run_resigns_after_the_clean_up(hosts: str) -> None:
    async def work(term: pinfold.asyncio.Term) -> None:
        running.cancel()
        try:
            await asyncio.Event().wait()
        finally:
            await term.write(WRITE)

    async with pinfold.asyncio.Client(hosts) as client:
        election = pinfold.asyncio.LeaderElection(client, "/election")
        running = asyncio.create_task(election.run(work))
        with pytest.raises(asyncio.CancelledError):
            await running
        assert (await client.get("/")).data == b"written"
        assert await election.candidates() == []


async def test_a_signal_stops_run(flavour: Flavour, hosts: str) -> None:
    def work(term: Any) -> Any:
        signal.raise_signal(signal.SIGTERM)
        return term.wait_lost()

    previous = signal.getsignal(signal.SIGTERM)
    async with flavour.open(hosts) as client:
        election = flavour.module.LeaderElection(client, "/election")
        await settle(election.run(work, stop_on_signals=True))
        assert await settle(election.candidates()) == []
    assert signal.getsignal(signal.SIGTERM) is previous


async def test_a_repeated_signal_reaches_the_own_handler_once_after_resigning(
    flavour: Flavour, hosts: str, rival: pinfold.Client
) -> None:
    def work(term: Any) -> Any:
        signal.raise_signal(signal.SIGTERM)
        signal.raise_signal(signal.SIGTERM)
        return term.wait_lost()

    leaders: list[object] = []
    theirs = pinfold.LeaderElection(rival, "/election")
    previous = signal.signal(signal.SIGTERM, lambda *_: leaders.append(theirs.leader()))
    try:
        async with flavour.open(hosts) as client:
            election = flavour.module.LeaderElection(client, "/election")
            await settle(election.run(work, stop_on_signals=True))
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert leaders == [None]


def test_a_signal_is_not_forwarded_to_an_event_loop(rival: pinfold.Client) -> None:
    calls = []

    class Loop(asyncio.AbstractEventLoop):
        """Handles signals with a method, as uvloop does."""

        def on_signal(self, number: int, _: object) -> None:
            calls.append(number)

    previous = signal.signal(signal.SIGTERM, Loop().on_signal)
    try:
        election = pinfold.LeaderElection(rival, "/election")
        election.run(lambda _: signal.raise_signal(signal.SIGTERM), stop_on_signals=True)
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert calls == []


@pytest.mark.extended
def test_a_fork_runs_no_finalizer_of_the_application(hosts: str) -> None:
    script = """
    import os, signal, sys, pinfold
    parent = os.getpid()

    class Resource:
        def stop(self, *_):
            signal.raise_signal(signal.SIGTERM)

        def __del__(self):
            if os.getpid() != parent:
                print("finalized", flush=True)

    def work(term):
        # Only the interrupted frame keeps the first object, and only the handler the second.
        Resource().stop()
        signal.signal(signal.SIGINT, Resource().stop)
        if os.fork() == 0:
            os._exit(0)
        print(os.wait()[1])

    with pinfold.Client(sys.argv[1]) as client:
        pinfold.LeaderElection(client, "/election").run(work, stop_on_signals=True)
    """
    done = run_script(script, hosts)
    assert done.stdout == "0\n", done.stderr


async def test_an_application_can_keep_its_own_is_leader_flag(flavour: Flavour, hosts: str) -> None:
    class Elector(flavour.module.LeaderElection):
        def __init__(self, client: Any) -> None:
            self.is_leader = False
            super().__init__(client, "/election")

    async with flavour.open(hosts) as client:
        election = Elector(client)
        await settle(election.campaign())
        assert not election.is_leader
        del election.is_leader
        assert election.is_leader


async def test_a_request_that_times_out_ends_only_the_term(
    flavour: Flavour, server: pinfold.Server, caplog: pytest.LogCaptureFixture
) -> None:
    leads: list[bool] = []

    async def work(_: Any) -> None:
        leads.append(election.is_leader)
        if len(leads) > 1:
            await settle(lock.acquire(timeout=0.05))
        server.pause_link()
        try:
            await settle(client.get("/", timeout=0.05))
        finally:
            server.restore_link()

    async with flavour.open(server.address) as client:
        lock = flavour.module.Lock(client, "/lock")
        await settle(lock.acquire())
        election = flavour.module.LeaderElection(client, "/election")
        with pytest.raises(pinfold.CallTimeoutError):
            await run(election, work)
        assert leads[:2] == [True, True]
        assert not election.is_leader
        await eventually(lambda: "the work failed with TIMEOUT" in caplog.text)


async def test_a_cancelled_request_does_not_hide_another_timeout(hosts: str) -> None:
    terms: list[Any] = []

    async def work(term: Any) -> None:
        terms.append(term)
        # A server that stalls on a busy machine may rightly end a term.
        if len(terms) < 5:
            client.exists("/").cancel()
            raise TimeoutError("the database")

    async with pinfold.asyncio.Client(hosts) as client:
        with pytest.raises(TimeoutError, match="the database"):
            await pinfold.asyncio.LeaderElection(client, "/election").run(work)


def test_aborted_io_is_absorbed_only_after_a_loss(rival: pinfold.Client) -> None:
    terms: list[pinfold.Term] = []

    def work(term: pinfold.Term) -> None:
        terms.append(term)
        if len(terms) == 1:
            rival.delete(term.path)
            term.wait_lost()
        raise ConnectionResetError

    with pytest.raises(ConnectionResetError):
        pinfold.LeaderElection(rival, "/election").run(work)
    assert len(terms) == 2


def test_run_and_watches_work_under_gevent(hosts: str) -> None:
    script = """
    server = pinfold.Server().start()
    slow = pinfold.Client(server.address, session_timeout_ms=40_000).connect()
    steps = []

    def on_data(data, stat):
        if data:
            client.delete(data.decode())
            slow.get("/")
            steps.append("read")
            os.kill(os.getpid(), signal.SIGTERM)

    def work(term):
        if not steps:
            server.pause_link()
            term.write([pinfold.MultiOp.set("/", term.path.encode())])
            term.wait_lost()
            steps.append("lost")
            server.restore_link()
        term.wait_lost()

    pinfold.watch_data(client, "/", on_data)
    pinfold.LeaderElection(client, "/election").run(work, stop_on_signals=True)
    print(*steps)
    """
    done = run_script(GEVENT_SCRIPT + script, hosts)
    assert done.stdout.strip() == "lost read", done.stderr


def test_a_second_signal_interrupts_the_work(rival: pinfold.Client) -> None:
    def work(_: pinfold.Term) -> None:
        while True:
            signal.raise_signal(signal.SIGTERM)

    election = pinfold.LeaderElection(rival, "/election")
    with pytest.raises(KeyboardInterrupt):
        election.run(work, stop_on_signals=True)
    assert election.candidates() == []


async def test_run_never_leads_with_an_expired_client(
    flavour: Flavour, server: pinfold.Server
) -> None:
    terms: list[Any] = []

    async def work(term: Any) -> None:
        terms.append(term)
        server.expire_session(client.session_id)
        await settle(term.wait_lost())

    async with flavour.open(server.address) as client:
        with pytest.raises(pinfold.SessionExpiredError, match="renew_session"):
            await run(flavour.module.LeaderElection(client, "/election"), work)
    assert len(terms) == 1


async def test_terms_warns_if_it_leads_with_an_expired_client(
    server: pinfold.Server, caplog: pytest.LogCaptureFixture
) -> None:
    with pinfold.Client(server.address) as client:
        terms = pinfold.LeaderElection(client, "/election").terms()
        with next(terms) as term:
            server.expire_session(client.session_id)
            term.wait_lost()
        assert next(terms).held
        await eventually(
            lambda: any("/election" in text and "renew_session" in text for text in caplog.messages)
        )


def test_closing_the_client_ends_a_busy_loop_quietly(hosts: str) -> None:
    for _ in range(10):
        with pinfold.Client(hosts) as client:
            closer = threading.Thread(target=client.close)
            for number, term in enumerate(pinfold.LeaderElection(client, "/election").terms()):
                with term:
                    if number == 0:
                        closer.start()
            closer.join()


async def test_run_rejects_what_it_cannot_do(rival: pinfold.Client) -> None:
    async def work(_: object) -> None:
        pass

    election: Any = pinfold.LeaderElection(rival, "/election")
    for function in (work, lambda term: work(term)):
        with pytest.raises(TypeError, match=r"pinfold\.asyncio\.Client"):
            election.run(function)
    with pytest.raises(TypeError, match="work must be callable"):
        election.run(b"me")
    with pytest.raises(ValueError, match="main thread"):
        await run(election, work, stop_on_signals=True)
    assert election.candidates() == []
    rival.create("/denied", acl=pinfold.READ_ACL)
    with pytest.raises(pinfold.NoAuthError):
        pinfold.LeaderElection(rival, "/denied").run(print)


@pytest.mark.parametrize("recipe", ["election", "lock"])
async def test_work_that_outlives_its_loss_is_logged(
    flavour: Flavour,
    hosts: str,
    rival: pinfold.Client,
    recipe: str,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def work(hold: Any) -> None:
        rival.delete(hold.path)
        while not any("still running" in text and hold.path in text for text in caplog.messages):
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0.01)
        raise LookupError

    monkeypatch.setattr("pinfold._recipes.overrun.OVERRUN_SECONDS", 0.05)
    async with flavour.open(hosts) as client:
        scope = flavour.module.Lock(client, "/lock").hold()
        with pytest.raises(LookupError):
            if recipe == "election":
                await run(flavour.module.LeaderElection(client, "/election"), work)
            elif flavour.module is pinfold:
                with scope as hold:
                    await work(hold)
            else:
                async with scope as hold:
                    await work(hold)


async def test_a_late_release_is_logged_once(
    flavour: Flavour, hosts: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pinfold._recipes.overrun.OVERRUN_SECONDS", 0)
    async with flavour.open(hosts) as client:
        hold = await settle(flavour.module.Lock(client, "/lock").acquire())
        await settle(client.delete(hold.path))
        await settle(hold.wait_lost())
        for _ in range(2):
            with suppress(pinfold.ClaimLostError):
                await settle(hold.release())
    assert sum("unprotected" in text and hold.path in text for text in caplog.messages) == 1
