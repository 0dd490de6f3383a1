"""Connects the core's relay, which moves rows into the queue, to the application's database."""

from __future__ import annotations

import json
import threading
from _thread import start_new_thread
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any

from ..._dispatcher import logger
from ..._native import Op
from ..._vocabulary import ClosedError, InvalidHandleError
from ...client import Client
from ...errors import Error
from .link import Link
from .timed_link import TimedLink

if TYPE_CHECKING:
    from .outbox import Outbox

_STOP_SECONDS = 2.0
"""How long a stopping worker waits for a statement. Abandoning one is safe."""
_IDLE_SECONDS = 10.0
"""How long a child of ``pinfold work`` keeps a connection that the supervisor does not use."""


class Relay:
    """A relay that runs in this process."""

    def __init__(self, client: Client, outbox: Outbox, ids: Sequence[str] = ()) -> None:
        """With ``ids``, the relay moves those rows and ends. Otherwise it runs until closed."""
        self._client = client
        app = outbox._app
        max_receipts = app._retention.limits["max_receipts"]
        op = Op.recipe("task_queue_relay", app.root, outbox._name, max_receipts, app._aliases, ids)
        self._handle = client._submit(op)

    def run(self, link: Link | TimedLink, timeout: float | None = None) -> None:
        """Answers the relay's requests until it ends. ``timeout`` limits the wait for each."""
        answer = ""
        while (query := self._call("next", answer, timeout=timeout)) is not None:
            answer = link.answer(**json.loads(query))

    def close(self) -> None:
        """Ends the relay. Any thread may call this method."""
        with suppress(Error):
            self._call("stop")

    def _call(self, verb: str, *arguments: str, timeout: float | None = None) -> Any:
        op = Op.recipe(f"task_queue_relay_{verb}", self._handle, *arguments)
        return self._client._submit(op, timeout=timeout)


@contextmanager
def relaying(client: Client, outbox: Outbox) -> Iterator[None]:
    """Relays all rows of an outbox on a thread, for the duration of the block."""
    relay = Relay(client, outbox)

    def run() -> None:
        try:
            with closing(TimedLink(outbox)) as link, suppress(InvalidHandleError, ClosedError):
                relay.run(link)
        except Error:
            logger.exception("the relay of the outbox %s has stopped", outbox._name)

    thread = threading.Thread(target=run, name="pinfold-relay", daemon=True)
    thread.start()
    try:
        yield
    finally:
        relay.close()
        thread.join(_STOP_SECONDS)


class Answerer:
    """Runs the statements of the relay in ``pinfold work``, also while a handler is running."""

    def __init__(self, outbox: Outbox, send: Callable[[dict[str, Any]], None]) -> None:
        self._outbox, self._send = outbox, send
        self._queries: SimpleQueue[dict[str, Any]] = SimpleQueue()
        self._is_started = False

    def receive(self, query: dict[str, Any]) -> None:
        """Has a ``query`` frame answered. Most children never receive one, and need no thread."""
        self._queries.put(query)
        if not self._is_started:
            self._is_started = True
            # This module is imported before gevent can replace the function and the queue.
            start_new_thread(self._run, ())

    def _run(self) -> None:
        link = TimedLink(self._outbox)
        while True:
            try:
                query = self._queries.get(timeout=_IDLE_SECONDS)
            except Empty:
                link.close()
                continue
            answer = link.answer(query["request"], query["limit_ms"])
            self._send({"type": "answer", "query": query["query"], "answer": answer})
