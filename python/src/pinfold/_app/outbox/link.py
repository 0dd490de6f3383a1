"""Runs the statements of a relay. The core decides what they are, and handles their errors."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from ..._native import OutboxTable
from .database import OwnConnection, Parameters, Rows
from .forks import delaying_forks

if TYPE_CHECKING:
    from .outbox import Outbox

Statement = Callable[[OutboxTable], tuple[str, Parameters | None]]
"""Returns the SQL and the parameters of a statement, in the syntax of the table's connection."""


class Link:
    """One thread's connection to an outbox. It opens on first use, and again after an error."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._connection: OwnConnection | None = None

    def table(self) -> OutboxTable:
        """Returns the table in the syntax of the connection."""
        return self._outbox._table_in(self._outbox._database.syntax or self._open().syntax)

    def execute(self, statement: Statement, limit_ms: int = 0) -> Rows:
        """Runs a statement in a transaction of its own, and returns its rows.

        The database cancels it after ``limit_ms``, unless that is 0.
        """
        with delaying_forks():
            try:
                connection, table = self._open(), self.table()
                rows = connection.execute(*statement(table), table.prelude(limit_ms))
            except BaseException:
                self.close()
                raise
            # A child that inherits an open SQLite database can lose its own commits.
            if connection.syntax.dialect == "sqlite":
                self.close()
            return rows

    def answer(self, request: str, limit_ms: int) -> str:
        """Runs a request of the core's relay, and returns its rows or its error as JSON."""
        if self._outbox._database.is_in_memory:
            return to_error("a relay cannot read an in-memory database; use a file, or a test mode")
        try:
            return to_answer(self.execute(lambda table: table.statement(request), limit_ms))
        except Exception as error:
            return to_error(f"{type(error).__name__}: {error}")

    def close(self) -> None:
        """Closes the connection, which may be broken."""
        connection, self._connection = self._connection, None
        if connection is not None:
            with suppress(Exception):
                connection.close()

    def _open(self) -> OwnConnection:
        if self._connection is None:
            self._connection = self._outbox._database.connect()
        return self._connection


def to_answer(rows: Rows) -> str:
    """Encodes rows for the core, which accepts a number as a string too."""
    return json.dumps({"rows": rows}, default=_to_text)


def to_error(problem: str) -> str:
    """Encodes the reason why a statement has failed for the core."""
    return json.dumps({"error": problem})


def _to_text(value: object) -> str:
    return value.decode() if isinstance(value, bytes | bytearray) else str(value)
