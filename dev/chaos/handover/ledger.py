"""The Python App of test_waits.py. A cancellation does not end its wait for the lock."""

import asyncio

import pinfold

app = pinfold.App("/waits")
client = pinfold.Client.from_env()


@app.task
async def append() -> None:
    await asyncio.to_thread(lambda: pinfold.Lock(client, "/ledger").acquire().release())
