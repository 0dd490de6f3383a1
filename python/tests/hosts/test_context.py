"""Tests that callbacks and handlers run in the context in which they were registered."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from conftest import Flavour, settle

REQUEST: ContextVar[str] = ContextVar("request", default="none")


class Recorder:
    """Creates callbacks that record the value of ``REQUEST`` in every call."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._calls: asyncio.Queue[tuple[str, str]] = asyncio.Queue()
        self._names: set[str] = set()

    def callback(self, name: str, result: Any = None) -> Callable[..., Any]:
        """Sets ``REQUEST`` to ``name``, and returns a callback to register in that context."""
        REQUEST.set(name)
        self._names.add(name)

        def record(*_: object) -> Any:
            self._loop.call_soon_threadsafe(self._calls.put_nowait, (name, REQUEST.get()))
            REQUEST.set("set by an earlier call")
            return result

        return record

    async def check(self) -> None:
        """Waits until each callback has run, and checks the context of all calls so far."""
        while self._names or not self._calls.empty():
            name, seen = await self._calls.get()
            assert seen == name
            self._names.discard(name)


async def test_callbacks_keep_their_context(flavour: Flavour, hosts: str) -> None:
    recorder = Recorder()
    REQUEST.set("first request")
    async with flavour.open(hosts) as client:
        await settle(client.exists("/node", watch=recorder.callback("one-shot watch")))
        await settle(client.add_watch("/node", callback=recorder.callback("persistent watch")))
        REQUEST.set("later request")
        await settle(client.create("/node"))
        await settle(client.set("/node", b"again"))
        # Closing the client drops the watch callbacks that have not started.
        await recorder.check()

        client.on_state(recorder.callback("state"))
        hold = await settle(flavour.module.Lock(client, "/lock").acquire())
        hold.on_lost(recorder.callback("loss"))
        REQUEST.set("last request")
    await recorder.check()


async def test_handlers_keep_their_context(flavour: Flavour, hosts: str) -> None:
    module, recorder = flavour.module, Recorder()
    REQUEST.set("first request")
    async with flavour.open(hosts) as client:
        master = module.Master(client, "/app", strategy=recorder.callback("strategy", "w"))
        worker = module.Worker(client, "/app", "w", recorder.callback("unnamed handler"))
        worker.json_task(recorder.callback("named handler"), name="named")
        observer = module.Master(client, "/other", on_event=recorder.callback("event"))
        REQUEST.set("later request")
        for recipe in (master, worker, observer):
            await settle(recipe.start())
        queue = module.TaskQueue(client, "/app")
        for name in ("", "named", "", "named"):
            await settle(queue.submit_json(None, name=name))
        await settle(queue.drain(timeout=60))
        await recorder.check()
