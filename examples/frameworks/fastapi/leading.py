"""A web service in which one process at a time does the background work."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request

from pinfold.asyncio import Client, LeaderElection, Term

hosts = os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")


async def lead(term: Term) -> None:
    while term.held:
        print(f"working with token {term.token}", flush=True)
        await asyncio.sleep(1)


@asynccontextmanager
async def lifespan(api: FastAPI) -> AsyncIterator[None]:
    async with Client(hosts, renew_session=True) as client, asyncio.TaskGroup() as tasks:
        election = api.state.election = LeaderElection(client, "/web/leader")
        tasks.create_task(election.run(lead))
        yield
        election.stop()


api = FastAPI(lifespan=lifespan)


@api.get("/leader")
async def is_leader(request: Request) -> bool:
    return bool(request.app.state.election.is_leader)
