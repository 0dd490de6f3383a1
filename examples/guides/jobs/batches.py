"""Sends the events of many jobs to a bulk API in one request."""

import asyncio
import json
import os
from contextlib import suppress
from urllib.request import urlopen

import pinfold

app = pinfold.App("/events")


async def send(events: list[str]) -> None:
    def post() -> None:
        urlopen(os.environ["BULK_URL"], json.dumps(events).encode(), timeout=30).close()

    await asyncio.to_thread(post)


SIZE, SECONDS = 50, 0.1


class Batch:
    def __init__(self) -> None:
        self.events: list[str] = []
        self.closed = asyncio.Event()
        self.sent = asyncio.create_task(self.send_when_closed())

    async def send_when_closed(self) -> None:
        with suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self.closed.wait(), SECONDS)
        self.closed.set()
        await send(self.events)


batch: Batch | None = None


@app.task(max_attempts=10)
async def track(event: str) -> None:
    global batch
    if batch is None or batch.closed.is_set():
        batch = Batch()
    batch.events.append(event)
    if len(batch.events) == SIZE:
        batch.closed.set()
    await asyncio.shield(batch.sent)  # Cancelling one job must not cancel the batch.
