"""A master and workers that count lines, words and bytes.

Usage:
    master_worker.py [HOSTS]                  the whole story in one process
    master_worker.py master HOSTS ROOT ID     one master candidate, until SIGINT or SIGTERM
    master_worker.py worker HOSTS ROOT ID     one worker: a task is the path of a file
"""

import asyncio
import json
import sys
from collections.abc import Awaitable
from pathlib import Path

from pinfold import RecipeEvent, RecipeEventKind
from pinfold.asyncio import Assignment, Client, Master, Server, TaskQueue, Worker, submit

KEEP_MS = 3_600_000
"""Results are removed after an hour; they would stay for ever."""


def count(content: bytes) -> bytes:
    """Lines are newlines; words are runs of bytes other than ASCII white space, which is how
    `bytes.split` sees them."""
    counts = {
        "lines": content.count(b"\n"),
        "words": len(content.split()),
        "bytes": len(content),
    }
    return json.dumps(counts, separators=(",", ":")).encode()


async def story(hosts: str) -> None:
    root = "/app"
    texts = ["one", "two words", "three words here", "", "a b c d", "tab\tand newline\n"]

    def handler(assignment: Assignment) -> bytes:
        return count(assignment.payload)

    async with (
        Client(hosts) as client,
        Master(client, root, "m1", keep_results_ms=KEEP_MS),
        Worker(client, root, "w1", handler, capacity=2),
        Worker(client, root, "w2", handler, capacity=2),
    ):
        tasks = [submit(client, root, text.encode()) for text in texts]
        queue = TaskQueue(client, root)
        for number, task in enumerate(tasks, 1):
            result = json.loads((await queue.result(await task)).result)
            lines, words, size = result["lines"], result["words"], result["bytes"]
            print(f"task {number}: {lines} lines, {words} words, {size} bytes")
        print(f"done: {len(tasks)} tasks, 2 workers, 1 master")


# [readme roles
async def run_master(hosts: str, root: str, name: str) -> None:
    def on_event(event: RecipeEvent) -> None:
        if event.kind is RecipeEventKind.MASTER_ELECTED:
            print(f"master {name} elected {event.token}", flush=True)

    async with (
        Client(hosts) as client,
        Master(client, root, name, keep_results_ms=KEEP_MS, on_event=on_event) as master,
    ):
        await master.run()


async def run_worker(hosts: str, root: str, name: str) -> None:
    def handler(assignment: Assignment) -> bytes | Awaitable[bytes]:
        print(f"worker {name} task {assignment.task}", flush=True)
        path = Path(assignment.payload.decode())
        if path.is_fifo():
            # A pipe can block for long, and a blocked event loop could not report a lost task.
            return asyncio.to_thread(lambda: count(path.read_bytes()))
        # If the file cannot be read, the exception fails the attempt.
        return count(path.read_bytes())

    def on_event(event: RecipeEvent) -> None:
        if event.kind is RecipeEventKind.REVOKED:
            print(f"worker {name} lost {event.task}", flush=True)

    async with (
        Client(hosts) as client,
        Worker(client, root, name, handler, capacity=32, on_event=on_event) as worker,
    ):
        print(f"worker {name} ready", flush=True)
        await worker.run()
        # readme]


async def main() -> None:
    match sys.argv[1:]:
        case ["master", hosts, root, name]:
            await run_master(hosts, root, name)
        case ["worker", hosts, root, name]:
            await run_worker(hosts, root, name)
        case [hosts]:
            await story(hosts)
        case _:
            async with Server() as server:
                await story(server.address)


asyncio.run(main())
