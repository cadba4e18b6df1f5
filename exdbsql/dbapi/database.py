"""The public interface of an open database. It does not load the engine."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Self

from exdbsql.dbapi.connection import Connection

if TYPE_CHECKING:
    from exdbsql.dbapi.async_connection import AsyncConnection
    from exdbsql.engine.query.dictionary import Dictionary


class Database(ABC):
    """The result of `open` and `open_database`. As a context manager, it closes at the end.

    Attributes:
        name: the name of the default database.
    """

    name: str

    @property
    @abstractmethod
    def node_id(self) -> int | None:
        """The node's ID in its cluster, or None."""

    @property
    @abstractmethod
    def dictionary(self) -> Dictionary:
        """The current dictionary."""

    @abstractmethod
    def connect(self, database: str | None = None, *, plain_values: bool = False) -> Connection:
        """Open a connection for use by one thread at a time. `database` is one that CREATE DATABASE made.

        Raises:
            InterfaceError: the database is closed.
        """

    def connect_async(self, database: str | None = None, *, plain_values: bool = False) -> AsyncConnection:
        """Open a connection for this thread's event loop. This method is not a coroutine.

        Raises:
            InterfaceError: the database is closed, or no event loop is running.
        """
        from exdbsql.dbapi.async_connection import AsyncConnection  # loads asyncio

        return AsyncConnection(self.connect(database, plain_values=plain_values))

    @abstractmethod
    def close(self) -> None:
        """Roll back and close its connections, and close it. Repeated calls have no effect."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
