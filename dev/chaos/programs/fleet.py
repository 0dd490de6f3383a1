"""The Python worker of the fleet scenario. See ../src/fleet/job.rs for what a handler does."""

import asyncio
import os
import time
from collections.abc import Iterator
from pathlib import Path

import pinfold

TICK_S = 0.05
PROCESS = f"{os.environ['FLEET_WORKER']}/{os.getpid()}"
LEDGER = os.open("ledger", os.O_WRONLY | os.O_APPEND)

app = pinfold.App("/fleet")


def record(event: str, details: str) -> None:
    os.write(LEDGER, f"{event} {PROCESS} {details}\n".encode())


class Run:
    """One call of a handler, which sleeps for each item that `ticks` yields."""

    def __init__(self) -> None:
        self.has_noticed = False

    def ticks(self, terms: str, ticks: int, cleanup: int, failures: int) -> Iterator[None]:
        task = pinfold.current_task()
        run = f"{task.id} {task.token}"
        record("start", f"{run} {task.attempt} {task.max_attempts} {terms}")
        while ticks > 0 and not Path("finish").exists():
            yield
            record("tick", run)
            ticks -= 1
            if cleanup > 0 and task.is_cancelled:
                self.has_noticed, ticks = True, min(ticks, cleanup)
        end = "stopped" if self.has_noticed else "failed" if task.attempt <= failures else "done"
        record("end", f"{run} {end}")
        if end != "done":
            raise RuntimeError(end)


@app.task(name="shared")
async def shared(terms: str, ticks: int, cleanup: int, failures: int) -> None:
    run = Run()
    for _ in run.ticks(terms, ticks, cleanup, failures):
        try:
            await asyncio.sleep(TICK_S)
        except asyncio.CancelledError:
            run.has_noticed = True


@app.task(name="exclusive")
def exclusive(terms: str, ticks: int, cleanup: int, failures: int) -> None:
    run = Run()
    for _ in run.ticks(terms, ticks, cleanup, failures):
        try:
            time.sleep(TICK_S)
        except asyncio.CancelledError:
            run.has_noticed = True


@app.task(name="alert")
async def alert(failure: pinfold.JobFailure) -> None:
    record("alert", failure.id)
