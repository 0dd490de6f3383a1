"""Uses a lock and an election from asyncio, where losing either one cancels its block."""

import asyncio
import os

from pinfold import MultiOp
from pinfold.asyncio import Client, LeaderElection, Lock


async def main() -> None:
    async with Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")) as client:
        await client.create("/report")
        # If the lock is lost, the block is cancelled and the server rejects the write.
        async with Lock(client, "/locks/report").hold() as hold:
            await hold.write([MultiOp.set("/report", b"...")])

        async with LeaderElection(client, "/election").lead() as term:
            # After a pause of the process, a step could start before the cancellation arrives.
            if term.held:
                print("elected with a higher token:", term.token > hold.token)


asyncio.run(main())
