"""Misuse: an error that says what was wrong, never a crash."""

from __future__ import annotations

import asyncio
import os
import pathlib
import subprocess
import sys
import textwrap
import threading
from typing import Any

import pytest
from conftest import Flavour, refused, settle

import pinfold


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.create(7),
        lambda client: client.create("/a", "text"),
        lambda client: client.create("/a", b"", None),
        lambda client: client.create("/a", acl=[1]),
        lambda client: client.create("/a", acl=7),
        lambda client: client.set("/a"),
        lambda client: client.set("/a", b"", "1"),
        lambda client: client.multi([b""]),
        lambda client: client.multi(7),
        lambda client: client.add_auth("digest", "text"),
    ],
)
async def test_wrong_types_raise_type_errors(flavour: Flavour, hosts: str, call: Any) -> None:
    async with flavour.open(hosts) as client:
        with pytest.raises(TypeError):
            call(client)


async def test_wrong_values(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        with pytest.raises(ValueError, match="sideways"):
            client.create("/a", mode="sideways")
        with pytest.raises(OverflowError):
            client.delete("/a", 2**31)
        # A lone surrogate is no text that could be sent.
        with pytest.raises(UnicodeEncodeError):
            client.create("/\ud800")


@pytest.mark.parametrize("hosts", ["", "h:p", "127.0.0.1:99999", "127.0.0.1:2181/a//b"])
async def test_hosts_that_cannot_be_used(flavour: Flavour, hosts: str) -> None:
    with pytest.raises(pinfold.Error) as raised:
        flavour.module.Client(hosts)
    assert raised.value.name in ("BAD_ARGUMENTS", "INVALID_ARGUMENT")


async def test_unknown_options_are_refused_with_the_names_there_are(flavour: Flavour) -> None:
    with pytest.raises(TypeError, match=r"no option 'timeout'; valid options are hosts, session"):
        flavour.module.Client("127.0.0.1:1", timeout=5)
    with pytest.raises(TypeError, match="valid options are listen, data_dir"):
        flavour.module.Server(port=2181)


async def test_numbers_that_are_out_of_their_range(flavour: Flavour, hosts: str) -> None:
    for name in ("session_timeout_ms", "connect_timeout_ms", "in_flight_limit"):
        for number in (-1, 2**80):
            with pytest.raises(OverflowError, match=f"{name} is {number}, but must be between 0"):
                flavour.module.Client(hosts, **{name: number})
        with pytest.raises(TypeError, match=name):
            flavour.module.Client(hosts, **{name: "5"})
    async with flavour.open(hosts) as client:
        with pytest.raises(OverflowError, match="version is 2147483648, but must be between"):
            client.set("/", b"", 2**31)
        with pytest.raises(ValueError, match="permits"):
            await settle(flavour.module.Semaphore(client, "/few", -1).acquire())
        with pytest.raises(TypeError, match="data: a bytes-like object is required, not 'str'"):
            await settle(flavour.module.Lock(client, "/lock").acquire("text"))
    with pytest.raises(OverflowError, match="tick_time_ms is -1, but must be between 0"):
        await settle(flavour.module.Server(tick_time_ms=-1).start())


async def test_callbacks_that_cannot_be_called(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        hold = await settle(flavour.module.Lock(client, "/lock").acquire())
        for take in (
            lambda callback: client.get("/", watch=callback),
            lambda callback: client.add_watch("/", callback=callback),
            client.on_state,
            hold.on_lost,
            lambda callback: flavour.module.Worker(client, "/app", "w", on_event=callback),
        ):
            with pytest.raises(TypeError, match="must be callable, not int"):
                take(7)
        if flavour.module is pinfold.asyncio:
            assert client._waiting == {}


@pytest.mark.parametrize(
    ("name", "call"),
    [
        ("Hold", "Lock"),
        ("Leadership", "campaign"),
        ("Term", "terms"),
        ("Round", "enter"),
        ("Membership", "join"),
        ("Members", "watch"),
        ("Observer", "observe"),
        ("Consumption", "consume"),
        ("TreeCache", "tree_cache"),
        ("PersistentNode", "persistent_node"),
        ("Partitioner", "partitioner"),
    ],
)
async def test_what_cannot_be_made_says_what_to_call(
    flavour: Flavour, hosts: str, name: str, call: str
) -> None:
    async with flavour.open(hosts) as client:
        for arguments in ((), (client, "/a"), (client, "/a", 1)):
            with pytest.raises(
                TypeError, match=f"{name} cannot be created directly; call .*{call}"
            ):
                getattr(flavour.module, name)(*arguments)


def test_steps_are_made_by_their_names() -> None:
    with pytest.raises(TypeError, match=r"MultiOp\.create"):
        pinfold.MultiOp()
    with pytest.raises(TypeError, match=r"ReadOp\.get"):
        pinfold.ReadOp()


async def test_a_counter_of_either_package_accepts_the_client(flavour: Flavour, hosts: str) -> None:
    others = pinfold.asyncio if flavour.module is pinfold else pinfold
    async with flavour.open(hosts) as client:
        assert await settle(others.Counter(client, "/counter").add(2)) == 2


async def test_a_client_that_does_not_fit(flavour: Flavour, hosts: str) -> None:
    others = pinfold.asyncio if flavour.module is pinfold else pinfold
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        for make in (flavour.module.Lock, flavour.module.Counter, flavour.module.Group):
            with pytest.raises(
                TypeError, match=r"requires a pinfold\.Client as its client, not str"
            ):
                make(hosts, "/a")
        with pytest.raises(TypeError, match=rf"use {flavour.module.__name__}\.Lock"):
            others.Lock(client, "/lock")
        with pytest.raises(TypeError, match=rf"use {flavour.module.__name__}\.TreeCache"):
            others.tree_cache(client, "/")
        watch = await settle(client.add_watch("/a"))
        with pytest.raises(ValueError, match="no watch of this client"):
            other.remove_watches(watch)


async def test_errors_of_python_catch_ours(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        with pytest.raises(ValueError, match="no path"):
            await settle(client.get("no path"))
        with pytest.raises(TimeoutError):
            await settle(flavour.module.Queue(client, "/queue").take(timeout=0.01))


async def test_no_server(flavour: Flavour) -> None:
    client = flavour.module.Client("127.0.0.1:1", connect_timeout_ms=200)
    try:
        await refused(client.connect, pinfold.NotConnectedError)
    finally:
        await settle(client.close())


async def test_use_after_close(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        pass
    await refused(lambda: client.get("/"), pinfold.ClosedError)
    await refused(lambda: client.get("/", watch=print), pinfold.ClosedError)
    await settle(client.close())
    assert "closed" in repr(client)


async def test_close_in_a_callback(flavour: Flavour, hosts: str) -> None:
    client = flavour.module.Client(hosts)
    states = client.states()
    await settle(client.connect())
    await settle(client.create("/a"))
    await settle(client.exists("/a", watch=lambda _: client.close()))
    # The session may be gone before the answer of what made it go.
    try:
        await settle(client.set("/a", b""))
    except pinfold.Error as error:
        names = ("CLOSED", "CLOSING", "CONNECTION_LOSS", "SESSION_EXPIRED")
        assert error.name in names  # noqa: PT017 - it may succeed, too
    while await settle(states.next()) is not None:
        pass
    await settle(client.close())


def test_calls_in_a_callback(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        client.create("/a", b"1")
        done = threading.Event()
        seen: list[Any] = []

        def changed(event: pinfold.WatchEvent) -> None:
            seen.append(client.get(event.path).data)
            client.create("/b")
            done.set()

        client.get("/a", watch=changed)
        client.set("/a", b"2")
        assert done.wait(30)
        assert seen == [b"2"]
        assert client.exists("/b")


def test_waiting_for_events_in_a_callback_is_refused(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        watch = client.add_watch("/t")
        done = threading.Event()
        errors: list[Exception] = []

        def created(_: pinfold.WatchEvent) -> None:
            try:
                watch.next()
            except pinfold.WouldDeadlockError as error:
                errors.append(error)
            done.set()

        client.exists("/a", watch=created)
        client.create("/a")
        assert done.wait(30)
        assert len(errors) == 1


def test_a_callback_that_raises_does_not_stop_the_others(
    hosts: str, caplog: pytest.LogCaptureFixture
) -> None:
    with pinfold.Client(hosts) as client:
        done = threading.Event()

        def bad(_: pinfold.WatchEvent) -> None:
            raise SystemExit(3)

        client.exists("/a", watch=bad)
        client.exists("/a", watch=lambda _: done.set())
        client.create("/a")
        assert done.wait(30)
    assert "raised" in caplog.text


def test_threads_share_a_client(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        client.create("/n", b"")

        def work(number: int) -> None:
            for turn in range(50):
                client.create(f"/n/{number}-{turn}")

        threads = [threading.Thread(target=work, args=(number,)) for number in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert client.get("/n").stat.num_children == 400


async def test_full_window_refuses(hosts: str) -> None:
    async with pinfold.asyncio.Client(hosts, in_flight_limit=4) as client:
        accepted = []
        with pytest.raises(pinfold.InFlightFullError):
            for _ in range(10_000):
                # One by one: the last raises.
                accepted.append(client.exists("/"))  # noqa: PERF401
        assert len(await asyncio.gather(*accepted)) == len(accepted)
        await client.exists("/")


def test_a_forked_child_is_refused(hosts: str) -> None:
    script = """
        import os, sys, warnings
        import pinfold
        warnings.simplefilter("ignore")
        client = pinfold.Client(sys.argv[1]).connect()
        client.on_state(print)
        child = os.fork()
        if child == 0:
            try:
                client.get("/")
            except pinfold.ForkedError as error:
                client.close()
                with pinfold.Client(sys.argv[1]) as own:
                    own.create("/child")
                os._exit(7)
            os._exit(1)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        # The parent's session has not suffered.
        assert client.exists("/child"), "the child's own client"
        client.close()
        sys.exit(status)
    """
    assert run(script, hosts).returncode == 7


@pytest.mark.extended
def test_a_forked_child_keeps_neither_port_nor_directory(tmp_path: pathlib.Path) -> None:
    script = """
        import os, sys, warnings
        import pinfold
        warnings.simplefilter("ignore")
        server = pinfold.Server(data_dir=sys.argv[1]).start()
        address = server.address
        waits, ends = os.pipe()
        child = os.fork()
        if child == 0:
            os.close(ends)
            os.read(waits, 1)
            os._exit(0)
        server.stop()
        with pinfold.Server(listen=address, data_dir=sys.argv[1]):
            with pinfold.Client(address) as client:
                client.create("/again")
        assert os.waitpid(child, os.WNOHANG) == (0, 0), "it lives on"
        os.close(ends)
        os.waitpid(child, 0)
    """
    done = run(script, str(tmp_path / "data"))
    assert done.returncode == 0, done.stderr


@pytest.mark.extended
def test_an_answer_is_refused_to_a_forked_child(hosts: str) -> None:
    script = """
        import os, signal, sys, warnings
        import pinfold
        warnings.simplefilter("ignore")
        client = pinfold.Client(sys.argv[1]).connect()
        # Not sent before the end of the block, but for the first.
        with client.pipeline() as pipeline:
            answers = [pipeline.exists("/") for _ in range(100)]
            child = os.fork()
            if child == 0:
                signal.alarm(60)
                try:
                    answers.pop().result()
                except pinfold.ForkedError:
                    answers.clear()
                    os._exit(7)
                os._exit(1)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        assert all(answer.result() for answer in answers)
        client.close()
        sys.exit(status)
    """
    assert run(script, hosts).returncode == 7


@pytest.mark.parametrize("armed", ["", "client.exists('/x', watch=print)"])
@pytest.mark.extended_except("")
def test_a_forgotten_client_does_not_hang_the_exit(hosts: str, armed: str) -> None:
    script = f"""
        import sys, pinfold
        client = pinfold.Client(sys.argv[1]).connect()
        {armed}
        print("end of program")
    """
    done = run(script, hosts)
    assert (done.returncode, done.stdout.strip()) == (0, "end of program"), done.stderr


@pytest.mark.parametrize("call", ['client.get("/")', "client.connect()"])
def test_an_interrupt_ends_a_waiting_call(hosts: str, call: str) -> None:
    script = """
        import _thread, signal, sys, threading
        import pinfold
        # A parent that ignores interrupts, as a shell does for its background jobs, hands it down.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        client = pinfold.Client("127.0.0.1:1", connect_timeout_ms=600_000)
        started = threading.Timer(0.2, _thread.interrupt_main)
        started.start()
        try:
            CALL
        except KeyboardInterrupt:
            print("interrupted")
    """.replace("CALL", call)
    assert run(script, hosts).stdout.strip() == "interrupted"


def run(script: str, hosts: str) -> subprocess.CompletedProcess[str]:
    """Runs a program of its own, which must end by itself."""
    return subprocess.run(
        [sys.executable, "-c", textwrap.dedent(script), hosts],
        capture_output=True,
        text=True,
        timeout=60,
        env=os.environ | {"PYTHONFAULTHANDLER": "1"},
    )
