"""Two candidates: the second leads when the first resigns."""

import asyncio
import sys

from pinfold import MultiOp
from pinfold.asyncio import Client, LeaderElection, Server, Term, ensure_path


async def election(hosts: str) -> None:
    async def lead_a(term: Term) -> int:
        print("A leads")
        leader = await LeaderElection(b, "/election").leader()
        print("leader is", leader.data.decode() if leader else "nobody")
        return term.token

    async def lead_b(term: Term) -> None:
        print("B leads")
        # The server rejects this write if B is no longer the leader.
        await term.write([MultiOp.set("/report", b"from B")])
        # Other storage can reject a former leader's writes by their lower token.
        print("token grew:", str(term.token > (first or 0)).lower())

    async with Client(hosts, renew_session=True) as a, Client(hosts, renew_session=True) as b:
        await ensure_path(b, "/report")
        # `run` calls its function when elected, and resigns when that returns. After a loss, it
        # cancels the function and campaigns again. A service would loop while `term.held`.
        first = await LeaderElection(a, "/election").run(lead_a, b"A", stop_on_signals=True)
        print("A resigned")
        await LeaderElection(b, "/election").run(lead_b, b"B", stop_on_signals=True)
        await b.delete("/report")
    print("done")


async def main() -> None:
    if len(sys.argv) > 1:
        await election(sys.argv[1])
        return
    async with Server() as server:
        await election(server.address)


asyncio.run(main())
