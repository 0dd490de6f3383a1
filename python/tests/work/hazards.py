"""An application whose tasks crash, hang and leak. Each task prints a line when it starts."""

from __future__ import annotations

import asyncio
import ctypes
import mmap
import os
import resource
import signal
import subprocess
import sys
import time
from pathlib import Path

import pinfold

app = pinfold.App("/hazards")
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
leaked: list[bytes] = []


def announce(event: str = "started") -> None:
    task = pinfold.current_task()
    os.write(1, f"{event} {task.id} attempt={task.attempt} pid={os.getpid()}\n".encode())


def poll_file(name: str) -> None:
    while not Path(name).exists():
        time.sleep(0.01)


def block_interpreter() -> None:
    """Waits forever in native code, without releasing the GIL."""
    while True:
        ctypes.PyDLL(None).pause()


@app.task
def pid() -> int:
    announce()
    return os.getpid()


@app.task
def raise_named(name: str) -> None:
    raise type(name, (Exception,), {})("no")


@app.task
def segfault() -> None:
    announce()
    ctypes.string_at(0)


@app.task
def abort() -> None:
    os.abort()


@app.task
def exit_process() -> None:
    os._exit(7)


@app.task
def hang() -> None:
    subprocess.Popen(["sleep", "1000"], start_new_session=True)
    announce()
    block_interpreter()


@app.task
def leak(megabytes: int) -> int:
    leaked.extend(b"x" * (10 << 20) for _ in range(megabytes // 10))
    return os.getpid()


@app.task
def exhaust_memory() -> None:
    announce()
    # The bound protects the machine if the supervisor fails to enforce its limit.
    leak(200)
    signal.pause()


@app.task
def exhaust_memory_in_subprocess() -> None:
    script = "import signal; data = b'x' * (200 << 20); signal.pause()"
    subprocess.run([sys.executable, "-S", "-c", script], check=True)


@app.task
def exhaust_shared_memory() -> None:
    with mmap.mmap(-1, 200 << 20) as shared:
        for _ in range(200):
            shared.write(bytes(1 << 20))
        signal.pause()


@app.task
def retry_once() -> int:
    if pinfold.current_task().attempt == 1:
        raise pinfold.Retry(0.01)
    return pinfold.current_task().attempt


@app.task
def wait_for_file(name: str) -> int:
    announce()
    poll_file(name)
    return pinfold.current_task().attempt


@app.task
def wait_for_cancellation() -> None:
    pinfold.current_task().report("waiting")
    announce()
    pinfold.current_task().wait_cancelled()
    announce("noticed")


@app.task
async def share(name: str, then: str = "return") -> int:
    announce()
    await asyncio.to_thread(poll_file, name)
    if then == "segfault":
        ctypes.string_at(0)
    if then == "hang":
        announce("hanging")
        block_interpreter()
    return pinfold.current_task().attempt


@app.task
async def compute_in_steps() -> None:
    announce()
    while True:
        time.sleep(0.6)  # noqa: ASYNC251 - a step must outlast the deadline of a hand-over
        await asyncio.sleep(0)


@app.task
def sleep_with_cleanup() -> None:
    try:
        announce()
        time.sleep(1000)
    finally:
        announce("cleaned up")


@app.task
async def await_with_cleanup() -> None:
    try:
        announce()
        await asyncio.sleep(1000)
    finally:
        await asyncio.sleep(0.05)
        announce("cleaned up")


@app.task
async def hang_after_return() -> None:
    asyncio.get_running_loop().call_later(0.05, lambda: (announce("hanging"), block_interpreter()))


@app.task
async def wait_for_part() -> int:
    part: int = await app.remote("pid", max_attempts=1).submit().result_async()
    return part
