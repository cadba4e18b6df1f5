"""The cursor of an :class:`~exdbsql.dbapi.async_connection.AsyncConnection`."""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self

from exdbsql.common.result import Parameters
from exdbsql.dbapi.cursor import Cursor

if TYPE_CHECKING:
    from exdbsql.dbapi.async_connection import AsyncConnection


_PAGE_ROWS: Final = 1000
"""Rows that an iteration fetches at once."""


class AsyncCursor:
    """The asyncio counterpart of :class:`
        exdbsql.dbapi.cursor.Cursor`.

    Attributes:
        connection: the connection that made it.
    """

    def __init__(self, connection: AsyncConnection, cursor: Cursor) -> None:
        self.connection = connection
        self._cursor = cursor

    async def execute(self, sql: str, parameters: Parameters = None) -> Self:
        """Run one statement; errors as :meth:`Cursor.execute`."""
        if self.connection.answers_at_once(sql, parameters):
            self._cursor.execute(sql, parameters)
        else:
            await self.connection.run(partial(self._cursor.execute, sql, parameters), statement=(sql, parameters))
        return self

    async def executemany(self, sql: str, parameters: Sequence[Any]) -> Self:
        """Execute a statement atomically for all parameter rows; see :meth:`Cursor.executemany`."""
        await self.connection.run(partial(self._cursor.executemany, sql, parameters))
        return self

    async def copy_expert(self, sql: str, file: Any, size: int = 256 * 1024) -> Self:
        """COPY between the database and an open file; as :meth:`Cursor.copy_expert`."""
        await self.connection.run(partial(self._cursor.copy_expert, sql, file, size))
        return self

    async def fetchone(self) -> Any:
        """The next row, or None after the last."""
        if self._cursor.is_complete:
            return self._cursor.fetchone()
        return await self._fetch(self._cursor.fetchone)

    async def fetchmany(self, size: int | None = None) -> list[Any]:
        """The next `size` rows (default `arraysize`), fewer at the end."""
        if self._cursor.is_complete:
            return self._cursor.fetchmany(size)
        return await self._fetch(partial(self._cursor.fetchmany, size))

    async def fetchall(self) -> list[Any]:
        """All rows that were not fetched yet."""
        if self._cursor.is_complete:
            return self._cursor.fetchall()
        return await self._fetch(self._cursor.fetchall)

    async def fetch_arrow_table(self) -> Any:
        """All remaining rows as a ``pyarrow.Table``."""
        return await self._fetch(self._cursor.fetch_arrow_table)

    async def fetch_record_batch(self, rows_per_batch: int = 65_536) -> AsyncIterator[Any]:
        """Iterate over the remaining rows as ``pyarrow.RecordBatch`` objects."""
        reader = iter(await self._fetch(partial(self._cursor.fetch_record_batch, rows_per_batch)))
        while (batch := await self._fetch(partial(next, reader, None))) is not None:
            yield batch

    async def insert_arrow(self, table: str, data: Any, *, schema: str | None = None) -> Self:
        """Insert Arrow data; see :meth:`Cursor.insert_arrow`."""
        await self.connection.run(partial(self._cursor.insert_arrow, table, data, schema=schema))
        return self

    async def _fetch[T](self, fetch: Callable[[], T]) -> T:
        """Under the connection's lock. A task that is cancelled meanwhile does not get what comes, so the result is given up."""
        has_begun = False

        def work() -> T:
            nonlocal has_begun
            has_begun = True
            return fetch()

        try:
            return await self.connection.run(work)
        except CancelledError:
            if has_begun:
                self._cursor.give_up()
            raise

    async def __aiter__(self) -> AsyncIterator[Any]:
        while rows := await self.fetchmany(_PAGE_ROWS):
            for row in rows:
                yield row

    @property
    def arraysize(self) -> int:
        """The default number of rows for `fetchmany`."""
        return self._cursor.arraysize

    @arraysize.setter
    def arraysize(self, value: int) -> None:
        self._cursor.arraysize = value

    @property
    def description(self) -> list[tuple[str, str, None, int | None, int | None, int | None, None]] | None:
        """Name, type, and sizes of each column of the result; None where there is none."""
        return self._cursor.description

    @property
    def rowcount(self) -> int:
        """The number of rows that the last statement returned or changed, or -1 if not applicable."""
        return self._cursor.rowcount

    @property
    def statusmessage(self) -> str | None:
        """PostgreSQL's command tag of the last statement."""
        return self._cursor.statusmessage

    async def close(self) -> None:
        """Close the cursor and release its rows. Repeated calls have no effect."""
        self._cursor.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self._cursor.close()
