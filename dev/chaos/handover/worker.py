"""The Python App of the hand-over table. Its handlers block the event loop, and take notes."""

import asyncio
import os
import time
from pathlib import Path

import pinfold

app = pinfold.App("/handover", session_timeout_ms=6_000)


def note(event: str, number: int = 0) -> None:
    with Path("notes").open("a") as notes:
        notes.write(f"{event} {number} {os.environ['WORKER']}\n")


def block(seconds: float) -> None:
    """Blocks for ``seconds``, and then for as long as the test holds the loop."""
    time.sleep(seconds)
    if seconds and Path("hold").exists():
        note("held")
        while Path("hold").exists():
            time.sleep(0.01)


@app.task
async def job(number: int, seconds: float) -> None:
    note("job", number)
    block(seconds)


@app.task
async def export(step_seconds: float) -> None:
    note("export")
    while not os.access("enough", os.F_OK):
        block(step_seconds)
        note("step")
        await asyncio.sleep(0)


if __name__ == "__main__":
    app.work(concurrency=50)
