"""Connections of asyncpg, which does not follow DB-API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Sequence
from contextlib import ExitStack
from typing import Any

from .database import OwnConnection, Parameters, Rows, Syntax, Transaction, library_of

_SYNTAX = Syntax("postgresql", "numeric_dollar")


def is_connection(value: object) -> bool:
    """Returns whether ``value`` is a connection, which may belong to a pool."""
    return "asyncpg" in library_of(value) and hasattr(value, "is_in_transaction")


class AsyncpgConnection(OwnConnection):
    """A connection with an event loop of its own."""

    syntax = _SYNTAX

    def __init__(self, connecting: Awaitable[Any]) -> None:
        with ExitStack() as stack:
            self._loop = asyncio.new_event_loop()
            stack.callback(self._loop.close)
            self._connection = self._loop.run_until_complete(connecting)
            stack.callback(lambda: self._loop.run_until_complete(self._connection.close()))
            if not is_connection(self._connection):
                raise TypeError(
                    f"the function of the outbox returned {type(self._connection).__name__}, but "
                    "must return a new blocking connection, or one of asyncpg"
                )
            self._resources = stack.pop_all()

    def execute(self, sql: str, parameters: Parameters | None, prelude: Sequence[str]) -> Rows:
        async def run() -> Rows:
            async with self._connection.transaction():
                await self._connection.execute("; ".join(prelude))
                return [list(row) for row in await self._connection.fetch(sql, *parameters or ())]

        return self._loop.run_until_complete(run())

    def close(self) -> None:
        self._resources.close()


class AsyncpgTransaction(Transaction):
    """The transaction of a connection, or else one statement."""

    syntax, is_async = _SYNTAX, True

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    async def execute(self, sql: str, parameters: Parameters) -> None:
        await self._connection.execute(sql, *parameters)
