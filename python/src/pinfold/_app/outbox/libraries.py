"""Finds the library of an engine or a connection, without importing any that is not in use."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Coroutine
from typing import Any, Protocol

from . import asyncpg, dbapi, django, sqlalchemy
from .database import Database, Transaction, library_of


class AsyncConnection(Protocol):
    """A session or a connection for asyncio."""

    def commit(self) -> Awaitable[object]:
        """Commits the transaction."""


class AsyncpgConnection(Protocol):
    """A connection of asyncpg."""

    def is_in_transaction(self) -> bool:
        """Returns whether a transaction is open."""


def database_of(value: Any) -> Database:
    """Returns the database that the argument of ``app.outbox`` describes."""
    if _is_of_django(value):
        return django.DjangoDatabase(value)
    if "sqlalchemy" in library_of(value):
        if sqlalchemy.is_engine(value):
            return sqlalchemy.EngineDatabase(value)
    # A connection of sqlite3 is callable too.
    elif callable(value) and not hasattr(value, "cursor"):
        return dbapi.DriverDatabase(value)
    raise TypeError(
        "app.outbox takes an SQLAlchemy engine, a connection of Django, or a function that opens a "
        f"new connection, not {type(value).__name__}"
    )


def is_async(connection: Any) -> bool:
    """Returns whether the statements of a connection or a session must be awaited."""
    commit = getattr(_owner_of(connection), "commit", None)
    return inspect.iscoroutinefunction(commit) or asyncpg.is_connection(connection)


def require_await(connection: Any, writing: Coroutine[Any, Any, None]) -> None:
    """Keeps a commit from leaving out the job of a ``submit_in`` that is never awaited."""
    if asyncpg.is_connection(connection):
        writing.close()
        raise TypeError("with a connection of asyncpg, use `await task.submit_in_async(...)`")
    if "sqlalchemy" in library_of(connection):
        sqlalchemy.require_start(connection, writing)


async def transaction_of(connection: Any) -> Transaction:
    """Returns the transaction of a connection, a cursor or a session."""
    connection = _owner_of(connection)
    if asyncpg.is_connection(connection):
        return asyncpg.AsyncpgTransaction(connection)
    if _is_of_django(connection):
        return django.DjangoTransaction(connection)
    is_of_sqlalchemy = "sqlalchemy" in library_of(connection)
    if is_of_sqlalchemy and (transaction := await sqlalchemy.transaction_of(connection)):
        return transaction
    if syntax := dbapi.syntax_of(connection):
        return dbapi.DriverTransaction(connection, syntax)
    raise TypeError(
        "submit_in takes the session or the connection of a transaction as its first argument, not "
        f"{type(connection).__name__}; it supports Django, SQLAlchemy, {dbapi.DRIVER_NAMES}"
    )


def _is_of_django(value: object) -> bool:
    return "django" in library_of(value) and hasattr(value, "in_atomic_block")


def _owner_of(value: Any) -> Any:
    """Returns the connection of a cursor, and any other value as it is."""
    if not hasattr(value, "fetchone"):
        return value
    return value.db if "django" in library_of(value) else getattr(value, "connection", value)
