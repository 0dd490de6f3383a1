"""Interrupts an acquisition, a release and a close at every step in turn."""

from __future__ import annotations

import asyncio
import gc
import itertools
import select
import sys
import types
from collections.abc import Callable, Coroutine, Generator
from contextlib import aclosing, closing, suppress
from typing import Any

import pytest
from scripts import run

import pinfold
import pinfold.asyncio


class Interruption(BaseException):
    """The exception of a signal handler."""


def interrupt() -> None:
    raise Interruption


def run_with_handler(
    program: Callable[[], object], step: int, handler: Callable[[], object]
) -> bool:
    """Runs ``program``, and calls ``handler`` at one of the steps where Python handles signals.

    Those steps are the start of a function and the return from a call, in the package's own code.
    Returns ``False`` if the program has fewer steps.
    """
    steps = itertools.count()
    has_fired = False

    def on_step(frame: types.FrameType, event: str, _: object) -> None:
        nonlocal has_fired
        running = {"call": frame, "c_return": frame, "return": frame.f_back}.get(event)
        # Python ignores an exception in the finalizer of a generator expression.
        if running is None or frame.f_code.co_name == "<genexpr>":
            return
        if running.f_globals.get("__name__", "").startswith("pinfold.") and next(steps) == step:
            has_fired = True
            handler()

    # A collection would run the finalizers of earlier clients in the middle of the program.
    gc.disable()
    sys.setprofile(on_step)
    try:
        program()
    finally:
        sys.setprofile(None)
        gc.enable()
    return has_fired


def use(scope: Any) -> None:
    with scope:
        pass


def lead_one_term(client: pinfold.Client) -> None:
    with closing(pinfold.LeaderElection(client, "/it").terms()) as terms, next(terms):
        pass


def consume(client: pinfold.Client) -> None:
    queue = pinfold.LockingQueue(client, "/it")
    queue.put(b"")
    with queue.item() as item:
        item.complete()


PROGRAMS: dict[str, Callable[[pinfold.Client], object]] = {
    "lock": lambda client: use(pinfold.Lock(client, "/it").hold()),
    "single attempt": lambda client: use(pinfold.Lock(client, "/it").hold(timeout=0)),
    "semaphore": lambda client: use(pinfold.Semaphore(client, "/it", 1).hold()),
    "election": lambda client: use(pinfold.LeaderElection(client, "/it").lead()),
    "round": lambda client: use(pinfold.DoubleBarrier(client, "/it", 1).round()),
    "terms": lead_one_term,
    "run": lambda client: pinfold.LeaderElection(client, "/it").run(lambda _: None),
    "item": consume,
}


def wait_until_nothing_is_held(client: pinfold.Client) -> None:
    # The first call waits for the create of an acquisition that was cancelled.
    client.sync("/")
    # A queue object keeps a znode under `handles`, which blocks no other client.
    while any("/handles/" not in path for path in client.get_ephemerals("/")):
        pass


@pytest.mark.parametrize("name", PROGRAMS)
@pytest.mark.extended_except("lock")
def test_an_exception_at_any_step_leaves_nothing_held(hosts: str, name: str) -> None:
    # Keep the tracebacks, as a notebook does, so that no finalizer can release anything.
    interruptions: list[Interruption] = []
    with pinfold.Client(hosts) as client:
        PROGRAMS[name](client)
        for step in itertools.count():
            try:
                if not run_with_handler(lambda: PROGRAMS[name](client), step, interrupt):
                    break
            except Interruption as interruption:
                interruptions.append(interruption)
            wait_until_nothing_is_held(client)
    assert len(interruptions) > 20


@pytest.mark.extended
def test_an_interrupted_scope_can_be_entered_again(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        scope = pinfold.Lock(client, "/it").hold(timeout=30)
        for step in itertools.count():
            with suppress(Interruption):
                if not run_with_handler(lambda: use(scope), step, interrupt):
                    break
            use(scope)


@pytest.mark.parametrize("is_holding", [False, True])
@pytest.mark.parametrize("action", ["raise", "close"])
@pytest.mark.extended
def test_a_handler_can_raise_or_close_at_any_step(
    hosts: str, caplog: pytest.LogCaptureFixture, action: str, is_holding: bool
) -> None:
    def program(client: pinfold.Client) -> None:
        with suppress(pinfold.ClosedError):
            if is_holding:
                pinfold.Lock(client, "/it").acquire()
        client.close()

    with pinfold.Client(hosts) as rival:
        for step in itertools.count():
            with pinfold.Client(hosts) as client, suppress(Interruption):
                handler = interrupt if action == "raise" else client.close
                if not run_with_handler(lambda: program(client), step, handler):
                    break
            use(pinfold.Lock(rival, "/it").hold(timeout=5))
    assert "still running" not in caplog.text


@types.coroutine
def cancel_at(
    work: Coroutine[Any, Any, None], step: int, moment: str, inbox: int
) -> Generator[Any, None, None]:
    """Runs ``work``, and cancels it at the given moment of one of its waits."""
    task = asyncio.current_task()
    assert task is not None
    error: BaseException | None = None
    with suppress(StopIteration):
        for number in itertools.count():
            future = work.send(None) if error is None else work.throw(error)
            if number == step and moment == "answered":
                future.add_done_callback(lambda _: task.cancel())
            elif number == step:
                if moment == "answer unread":
                    select.select([inbox], [], [], 30)
                task.cancel()
            try:
                yield future
                error = None
            except asyncio.CancelledError as cancelled:
                error = cancelled


@pytest.mark.parametrize("moment", ["sent", "answer unread", "answered"])
@pytest.mark.parametrize("name", ["lock", "terms"])
async def test_a_cancellation_at_any_wait_leaves_nothing_held(
    hosts: str, caplog: pytest.LogCaptureFixture, name: str, moment: str
) -> None:
    async def work() -> None:
        if name == "lock":
            async with pinfold.asyncio.Lock(client, "/it").hold():
                await client.sync("/")
            return
        terms = pinfold.asyncio.LeaderElection(client, "/it").terms()
        async with aclosing(terms), await anext(terms):
            await client.sync("/")

    async def cancelled_work(step: int) -> None:
        await cancel_at(work(), step, moment, client._fd)

    async with pinfold.asyncio.Client(hosts) as client:
        for step in itertools.count():
            with suppress(asyncio.CancelledError):
                await asyncio.create_task(cancelled_work(step))
                break
            await client.sync("/")
            while await client.get_ephemerals("/"):
                pass
    gc.collect()
    assert step >= 3
    assert "never retrieved" not in caplog.text


@pytest.mark.extended
def test_a_signal_that_arrives_with_the_result_returns_a_taken_item(hosts: str) -> None:
    script = """
        import _thread, signal, sys, threading, pinfold
        signal.signal(signal.SIGINT, signal.default_int_handler)
        with pinfold.Client(sys.argv[1]) as client:
            queue = pinfold.Queue(client, "/queue")
            timer = threading.Timer(0.02, lambda: (_thread.interrupt_main(), queue.put(b"item")))
            try:
                timer.start()
                queue.take()
            except KeyboardInterrupt:
                print(queue.take(timeout=20).data)
    """
    done = run(script, hosts)
    assert done.stdout.strip() == "b'item'", done.stderr


@pytest.mark.parametrize("ending", ["raise SystemExit", "with clients[0]: raise SystemExit"])
@pytest.mark.extended_except("raise SystemExit")
def test_a_blocked_callback_neither_hangs_the_exit_nor_keeps_a_lock(
    hosts: str, ending: str
) -> None:
    script = f"""
        import sys, threading, pinfold
        pinfold._dispatcher.CALLBACK_GRACE_SECONDS = 0.1
        clients = [pinfold.Client(sys.argv[1], session_timeout_ms=40_000) for _ in range(2)]
        blocked = threading.Barrier(3)
        for client in clients:
            pinfold.Semaphore(client, "/it", 2).acquire()
            client.add_watch("/a", callback=lambda _: (blocked.wait(), threading.Event().wait()))
        client.create("/a")
        blocked.wait()
        {ending}
    """
    done = run(script, hosts)
    assert done.returncode == 0, done.stderr
    assert "still running" in done.stderr
    with pinfold.Client(hosts) as rival:
        assert pinfold.Semaphore(rival, "/it", 2).participants() == []


@pytest.mark.extended
def test_waiting_for_an_event_raises_in_a_forked_child(hosts: str) -> None:
    script = """
        import os, signal, sys, warnings, pinfold
        warnings.simplefilter("ignore")
        with pinfold.Client(sys.argv[1]) as client:
            hold, watch = pinfold.Lock(client, "/it").acquire(), client.add_watch("/a")
            master = pinfold.Master(client, "/app", "m").start()
            if os.fork() == 0:
                signal.alarm(20)
                for wait in (hold.wait_lost, watch.next, master.wait):
                    try:
                        wait()
                    except pinfold.ForkedError:
                        print("refused", flush=True)
                os._exit(0)
            os.wait()
    """
    done = run(script, hosts)
    assert done.stdout.split() == ["refused"] * 3, done.stderr
