"""The consumer for asyncio, whose steps run on threads."""

import asyncio
import os
import sys
import time

import pinfold.asyncio
from pinfold import MultiOp
from pinfold.asyncio import Client, Hold

ITEMS = [f"p{number}" for number in range(12)]


def process(item: str, offset: int) -> int:
    time.sleep(0.2)  # Read and handle the records after the offset.
    return offset + 1


async def main(client: Client) -> None:
    async def step(item: str, hold: Hold) -> None:
        path = f"/offsets/{item}"
        await pinfold.asyncio.ensure_path(client, path)
        offset = int((await client.get(path)).data or b"0")
        if hold.held:
            offset = await asyncio.to_thread(process, item, offset)
            await hold.write([MultiOp.set(path, b"%d" % offset)])

    # [readme
    async def consume(item: str, hold: Hold) -> None:
        while hold.held:
            current = asyncio.create_task(step(item, hold))  # Works, and stores the checkpoint.
            try:
                await asyncio.shield(current)
            finally:
                await current

    joining = pinfold.asyncio.partitioner(client, "/consumers", sys.argv[1], ITEMS, even=True)
    async with await joining as member:
        await member.run(consume, stop_on_signals=True)
    # readme]


async def connect() -> None:
    hosts = os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")
    async with Client(hosts, renew_session=True) as client:
        await main(client)


asyncio.run(connect())
