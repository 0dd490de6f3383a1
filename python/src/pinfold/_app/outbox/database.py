"""The outbox's interface to a database library. Each library has a module that implements it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, NamedTuple

from ..connection import complete

Parameters = Sequence[str | int | None]
Rows = list[list[Any]]


class Syntax(NamedTuple):
    """The form of SQL that a connection accepts, with the names that SQLAlchemy uses."""

    dialect: str
    paramstyle: str


class OwnConnection(ABC):
    """A connection that the outbox has opened. Only the thread that opened it may use it."""

    syntax: Syntax

    @abstractmethod
    def execute(self, sql: str, parameters: Parameters | None, prelude: Sequence[str]) -> Rows:
        """Runs the statements of ``prelude`` and then ``sql`` in one transaction, and commits.

        A query commits too, so that the next one gets a new snapshot and no lock outlasts it.
        """

    @abstractmethod
    def close(self) -> None:
        """Closes the connection."""


class Database(ABC):
    """The database that holds an outbox."""

    identity: object
    """Equals :attr:`Transaction.database` if the transaction is known to be in this database."""
    syntax: Syntax | None = None
    """The syntax of the database's connections, if it is known without opening one."""
    is_in_memory = False
    """Whether a new connection would have the contents or the transaction of another one."""
    migration_hint = ""
    """The end of the message about a missing table."""

    @abstractmethod
    def connect(self) -> OwnConnection:
        """Opens a connection that the application does not use."""

    def may_hold(self, transaction: Transaction) -> bool:
        """Returns ``False`` if the transaction is known to be in another database."""
        return True


class Transaction(ABC):
    """The current transaction of an application's connection."""

    syntax: Syntax
    database: object = None
    """Identifies the database, if the library knows it."""
    is_async = False
    reports_commit = False
    """Whether :meth:`on_commit` calls its callback only after the commit."""

    @abstractmethod
    async def execute(self, sql: str, parameters: Parameters) -> None:
        """Runs a statement. The coroutine suspends only if the connection is asynchronous."""

    def on_commit(self, callback: Callable[[], object]) -> None:
        """Calls ``callback`` as close to the commit as the library allows, and at worst now."""
        callback()

    async def run_after_commit(self, step: Callable[[], Coroutine[Any, Any, object]]) -> None:
        """Runs a step of a test mode after the commit, or now if the library cannot report that."""
        if self.is_async:
            await step()
        else:
            self.on_commit(lambda: complete(step()))


def library_of(value: object) -> list[str]:
    """Returns the top-level packages that define the class of ``value`` and its base classes."""
    # Unlike `type`, `__class__` sees through the proxies of tracing libraries.
    return [each.__module__.partition(".")[0] for each in value.__class__.__mro__]
