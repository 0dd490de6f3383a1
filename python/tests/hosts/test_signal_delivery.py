"""Tests that each waiting call notices a signal that the kernel delivers to another thread."""

from __future__ import annotations

import queue
import signal
import subprocess
import sys
import time

import pytest

from pinfold._client.mailbox import Mailbox

PROGRAM = """
import asyncio, signal, sys, threading, time
import pinfold, pinfold.asyncio as aio, pinfold.testing

hosts = sys.argv[1]
app = pinfold.App("/app", hosts)
is_signalled = False
signal.signal(signal.SIGTERM, signal.default_int_handler)

def signal_own_thread():
    global is_signalled
    # No event marks the start of the wait.
    time.sleep(0.5)
    is_signalled = True
    signal.pthread_kill(threading.get_ident(), signal.SIGTERM)

def arm():
    threading.Thread(target=signal_own_thread, daemon=True).start()

async def hang(*_):
    arm()
    await asyncio.Event().wait()

async def hanging_lifespan():
    await hang()
    yield

try:
    if "await " in sys.argv[2] and "async def" not in sys.argv[2]:
        header = "async def main():\\n async with aio.Client(hosts) as client: "
        exec(header + sys.argv[2])
        asyncio.run(main())
    else:
        client = pinfold.Client(hosts)
        # After an interrupted `exec` of a string, Python would exit by SIGINT.
        exec(compile(sys.argv[2], "wait", "exec"))
except KeyboardInterrupt:
    pass
assert is_signalled
"""

WAITS = {
    "work": "app.task(name='t')(lambda: arm()).submit(); app.work()",
    "lifespan": "app.task(name='t')(lambda: 0); app.lifespan(hanging_lifespan); app.work()",
    "master": "master = pinfold.Master(client, '/m').start(); arm(); master.wait(600)",
    "leader": """pinfold.LeaderElection(client, '/e').run(
        lambda term: arm() or term.wait_lost(), stop_on_signals=True)""",
    "stopping_partitioner": """member = pinfold.partitioner(client, '/p', 'a', ['x'])
member.run(lambda *_: member.stop() or arm() or time.sleep(600))""",
    "iterator": "watch = client.add_watch('/w'); arm(); list(watch)",
    "cache": "cache = pinfold.tree_cache(client, '/c'); arm(); list(cache)",
    "eager_coroutine": """task = app.task(name='t')(hang)
with pinfold.testing.eager(app): task.submit()""",
    "eager_wait_cancelled": """
task = app.task(name='t')(lambda: arm() or pinfold.current_task().wait_cancelled())
with pinfold.testing.eager(app): task.submit()""",
    "asyncio_leader": "await aio.LeaderElection(client, '/e').run(hang, stop_on_signals=True)",
    "asyncio_worker": """w = await aio.Worker(client, '/w', handler=id).start(); \
arm(); await w.run()""",
    "asyncio_call": "arm(); await aio.Queue(client, '/q').take()",
    "asyncio_wait_lost": "h = await aio.Lock(client, '/l').acquire(); arm(); await h.wait_lost()",
    "asyncio_result": "job = await app.remote('t').submit_async(); arm(); await job.result_async()",
}


@pytest.mark.parametrize("wait", WAITS)
@pytest.mark.extended_except("work", "asyncio_call")
def test_signal_on_another_thread_ends_the_wait(hosts: str, wait: str) -> None:
    subprocess.run([sys.executable, "-c", PROGRAM, hosts, WAITS[wait]], check=True, timeout=30)


def test_timeout_passes_under_a_frozen_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch, pytest.raises(queue.Empty):
        patch.setattr(time, "monotonic", lambda: 0.0)
        Mailbox().get(0.25)


@pytest.mark.extended
def test_timeout_passes_although_a_signal_handler_outlasts_a_slice() -> None:
    program = f"""
import signal, time
from pinfold._stream import Stream
signal.signal({signal.SIGALRM:d}, lambda *_: time.sleep(0.3))
signal.setitimer(signal.ITIMER_REAL, 0.05)
Stream().next(0.5)
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=30)


@pytest.mark.extended
def test_interrupted_eager_handler_cleans_up(hosts: str) -> None:
    wait = """
cleaned = []
@app.task
async def job():
    try:
        await hang()
    finally:
        await asyncio.sleep(0.01)
        cleaned.append(True)
try:
    with pinfold.testing.eager(app): job.submit()
finally:
    assert cleaned
"""
    subprocess.run([sys.executable, "-c", PROGRAM, hosts, wait], check=True, timeout=30)
