"""Gives `AsyncConnection` the blocking interface that SQLAlchemy calls from its greenlets."""

import asyncio
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Self

from sqlalchemy.engine import AdaptedConnection
from sqlalchemy.util import await_only

from exdbsql import AsyncConnection, AsyncCursor, Connection


class StreamingCursor:
    """Fetches rows on demand, so it can be used only in SQLAlchemy's greenlets."""

    def __init__(self, cursor: AsyncCursor) -> None:
        self._cursor = cursor

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cursor, name)

    def execute(self, sql: str, parameters: Any = None) -> None:
        await_only(self._cursor.execute(sql, parameters))

    def executemany(self, sql: str, parameters: Sequence[Any]) -> None:
        await_only(self._cursor.executemany(sql, parameters))

    def fetchone(self) -> Any:
        return await_only(self._cursor.fetchone())

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return await_only(self._cursor.fetchmany(size))

    def fetchall(self) -> list[Any]:
        return await_only(self._cursor.fetchall())

    def close(self) -> None:
        await_only(self._cursor.close())

    async def _async_soft_close(self) -> None:
        """SQLAlchemy calls this before it returns a buffered result. There is nothing to release."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class BufferedCursor(StreamingCursor):
    """Fetches all rows in `execute`, because the application reads a result without awaiting."""

    _rows: Iterator[Any] = iter(())

    def execute(self, sql: str, parameters: Any = None) -> None:
        self._rows = iter(await_only(self._all_rows(sql, parameters)))

    async def _all_rows(self, sql: str, parameters: Any) -> list[Any]:
        cursor = await self._cursor.execute(sql, parameters)
        return [] if cursor.description is None else await cursor.fetchall()

    def fetchone(self) -> Any:
        return next(self._rows, None)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return list(islice(self._rows, self.arraysize if size is None else size))

    def fetchall(self) -> list[Any]:
        return list(self._rows)

    def close(self) -> None:
        self._rows = iter(())


class AsyncAdapter(AdaptedConnection):
    """A pooled connection, which may outlive the event loop that opened it.

    Attributes:
        blocking: the underlying connection.
    """

    def __init__(self, blocking: Connection) -> None:
        self.blocking = blocking
        self._bound = asyncio.get_running_loop(), AsyncConnection(blocking)

    @property
    def _connection(self) -> AsyncConnection:  # type: ignore[override]  # an attribute in the base class
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            return self._bound[1]
        if loop is not self._bound[0]:
            self._bound = loop, AsyncConnection(self.blocking)
        return self._bound[1]

    @property
    def closed(self) -> bool:
        return self.blocking.closed

    @property
    def transaction_state(self) -> str:
        return self.blocking.transaction_state

    @property
    def autocommit(self) -> bool:
        return self.blocking.autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        await_only(self._connection.set_autocommit(value))

    def cursor(self, *, streaming: bool = False) -> StreamingCursor:
        return (StreamingCursor if streaming else BufferedCursor)(self._connection.cursor())

    def commit(self) -> None:
        await_only(self._connection.commit())

    def rollback(self) -> None:
        await_only(self._connection.rollback())

    def close(self) -> None:
        await_only(self._connection.close())
