"""Connections of database drivers, which have no way to report a commit."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from typing import Any

from . import asyncpg
from .database import Database, OwnConnection, Parameters, Rows, Syntax, Transaction, library_of

_DRIVERS = {
    "sqlite3": Syntax("sqlite", "qmark"),
    "psycopg": Syntax("postgresql", "format"),
    "psycopg2": Syntax("postgresql", "format"),
    "pymysql": Syntax("mysql", "format"),
    "MySQLdb": Syntax("mysql", "format"),
}
DRIVER_NAMES = ", ".join([*_DRIVERS, "asyncpg"])


def syntax_of(connection: Any) -> Syntax | None:
    """Returns the syntax of a connection, or ``None`` if it is not one of a known driver."""
    if not hasattr(connection, "cursor") or not hasattr(connection, "commit"):
        return None
    if getattr(getattr(connection, "cursor_factory", None), "__name__", "").endswith("RawCursor"):
        return Syntax("postgresql", "numeric_dollar")
    if (syntax := _syntax_of_class(connection)) is not None:
        return syntax
    if inspect.iscoroutinefunction(connection.commit):
        return None
    # The wrapper of a pool hides the driver's connection, but returns the driver's cursors.
    with closing(connection.cursor()) as cursor:
        return _syntax_of_class(cursor)


def _syntax_of_class(value: object) -> Syntax | None:
    return next((_DRIVERS[name] for name in library_of(value) if name in _DRIVERS), None)


class DriverConnection(OwnConnection):
    """A connection with the methods of DB-API 2.0."""

    def __init__(self, connection: Any, syntax: Syntax) -> None:
        self._connection, self.syntax = connection, syntax
        self._is_fresh = True

    def execute(self, sql: str, parameters: Parameters | None, prelude: Sequence[str]) -> Rows:
        with closing(self._connection.cursor()) as cursor:
            if self._is_fresh:
                # The application's code may have begun a transaction while it connected.
                self._connection.commit()
                self._is_fresh = False
            is_autocommit = getattr(self._connection, "autocommit", None) is True
            is_explicit = is_autocommit and self.syntax.dialect == "postgresql"
            for setting in ["BEGIN", *prelude] if is_explicit else prelude:
                cursor.execute(setting)
            if parameters:
                cursor.execute(sql, tuple(parameters))
            else:
                cursor.execute(sql)
            rows = cursor.fetchall() if cursor.description else []
            if is_explicit:
                cursor.execute("COMMIT")
        self._connection.commit()
        return [list(row.values() if isinstance(row, Mapping) else row) for row in rows]

    def close(self) -> None:
        self._connection.close()


class DriverDatabase(Database):
    """A database that a function of the application connects to."""

    def __init__(self, function: Callable[[], Any]) -> None:
        self.identity = self._function = function

    def connect(self) -> OwnConnection:
        connection = self._function()
        if inspect.isawaitable(connection):
            return asyncpg.AsyncpgConnection(connection)
        if (syntax := syntax_of(connection)) and not _is_async(connection):
            return DriverConnection(connection, syntax)
        raise TypeError(
            f"the function of the outbox returned {type(connection).__name__}, but must return a "
            f"new connection of {DRIVER_NAMES}; with SQLAlchemy, pass the engine instead"
        )


class DriverTransaction(Transaction):
    """The transaction of a DB-API connection, or of psycopg's ``AsyncConnection``."""

    def __init__(self, connection: Any, syntax: Syntax) -> None:
        self._connection, self.syntax, self.is_async = connection, syntax, _is_async(connection)

    async def execute(self, sql: str, parameters: Parameters) -> None:
        if self.is_async:
            await self._connection.execute(sql, tuple(parameters))
            return
        with closing(self._connection.cursor()) as cursor:
            cursor.execute(sql, tuple(parameters))


def _is_async(connection: Any) -> bool:
    return inspect.iscoroutinefunction(connection.commit)
