"""Many operations of a synchronous client at a time."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ._client.answer import Answer as Answer
from ._client.callback_thread import wait_in_callback
from ._pipeline_operations import Operations
from ._vocabulary import InFlightFullError

if TYPE_CHECKING:
    from . import _native
    from ._router import Callback
    from .client import Client

_PAUSE = 0.001
"""Seconds between two looks whether a full window has room."""


class Pipeline(Operations):
    """The operations of a client, each of which returns an :class:`Answer` at once.

    They take their places in the order of the session in the order of the calls, and leave
    together: at the latest at the end of the ``with`` block, or when an answer is waited for. When
    ``in_flight_limit`` of them are under way, a call waits until there is room.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

    def __enter__(self) -> Pipeline:
        return self

    def __exit__(self, *_: object) -> None:
        self._client._native.end_turn()

    def _submit(
        self,
        op: _native.Op,
        convert: Callable[[Any], Any] | None = None,
        watch: Callback | None = None,
        timeout: float | None = None,
    ) -> Answer[Any]:
        client = self._client
        ticket = client._native.reserve()
        if watch is None:
            return Answer(self._begin(ticket, op), convert, timeout=timeout)
        op = client._router.arm(ticket, op, watch)
        client._listen()
        try:
            call = self._begin(ticket, op)
            return Answer(call, convert, lambda: client._router.disarm(ticket), timeout)
        except BaseException:
            client._router.disarm(ticket)
            raise

    def _begin(self, ticket: int, op: _native.Op) -> _native.Call:
        native = self._client._native
        while True:
            try:
                return self._client._dispatcher.begin(ticket, op)
            except InFlightFullError:
                # Not by waiting for an answer: each is for one thread to ask, and those that are in
                # the way may be another pipeline's.
                native.end_turn()
                time.sleep(wait_in_callback(time.sleep, _PAUSE) or 0)
