"""The Python worker of the fleet scenario. See ../src/fleet/job.rs for what a handler does."""

import asyncio
import os
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from dataclasses import dataclass
from pathlib import Path

import pinfold

TICK_S = 0.05
PROCESS = f"{os.environ['FLEET_WORKER']}/{os.getpid()}"
LEDGER = os.open("ledger", os.O_WRONLY | os.O_APPEND)

# The start of the reason for which a handler is interrupted in an outage.
OUTAGE = "no response"

app = pinfold.App("/fleet")
pool = ThreadPoolExecutor()


@app.lifespan
def close_pool() -> Iterator[None]:
    yield
    pool.shutdown()


def record(event: str, details: str) -> None:
    os.write(LEDGER, f"{event} {PROCESS} {details}\n".encode())


@dataclass(frozen=True)
class Script:
    ticks: int
    step_ms: int
    spawns: bool
    uses_pool: bool
    prints: bool
    cleanup: int
    failures: int


def finish_tick(run: str, script: Script) -> None:
    """Take the script's blocking step, if it has one, and record the tick."""
    step_s = script.step_ms / 1000
    if script.spawns:
        # A signal to every process also ends the subprocess, so its status is ignored.
        command = f"sleep {step_s}; echo tick {PROCESS} {run} >>ledger"
        subprocess.run(["/bin/sh", "-c", command], check=False)
    else:
        time.sleep(step_s)
        record("tick", run)
    if script.prints:
        print(run, flush=True)


class Run:
    """One call of a handler, which sleeps for each duration that `pauses` yields."""

    def __init__(self) -> None:
        self.has_noticed = False

    def pauses(self, terms: str, script: Script) -> Iterator[float]:
        task = pinfold.current_task()
        run = f"{task.id} {task.token}"
        started_at = time.monotonic()
        record("start", f"{run} {task.attempt} {task.max_attempts} {terms}")

        ticks = script.ticks
        while ticks > 0 and not Path("finish").exists():
            yield 0 if script.step_ms else TICK_S
            finish_tick(run, script)
            ticks -= 1
            if script.cleanup > 0 and task.is_cancelled:
                self.has_noticed, ticks = True, min(ticks, script.cleanup)

        has_failed = task.attempt <= script.failures
        end = "stopped" if self.has_noticed else "failed" if has_failed else "done"
        record("end", f"{run} {end} {(time.monotonic() - started_at) * 1000:.0f}")
        if end != "done":
            raise RuntimeError(end)


@app.task(name="shared")
async def shared(terms: str, script: Script) -> None:
    run = Run()
    for pause_s in run.pauses(terms, script):
        try:
            await asyncio.sleep(pause_s)
        except asyncio.CancelledError:
            run.has_noticed = True


def run_blocking(run: Run, terms: str, script: Script) -> None:
    for pause_s in run.pauses(terms, script):
        try:
            time.sleep(pause_s)
        except asyncio.CancelledError:
            run.has_noticed = True


def run_in_pool(run: Run, terms: str, script: Script) -> None:
    """Wait for a thread that takes the ticks, and leave it running in an outage."""
    future = pool.submit(copy_context().run, run_blocking, run, terms, script)
    while True:
        try:
            return future.result()
        except asyncio.CancelledError as error:
            if str(error).startswith(OUTAGE):
                raise
            # After any other interruption, a thread that is left running may overlap the retry.
            run.has_noticed = True


@app.task(name="exclusive")
def exclusive(terms: str, script: Script) -> None:
    if script.uses_pool:
        run_in_pool(Run(), terms, script)
    else:
        run_blocking(Run(), terms, script)


@app.task(name="alert")
async def alert(failure: pinfold.JobFailure) -> None:
    record("alert", failure.id)
