"""The PEP 249 cursor for embedded and remote connections.

An embedded statement can take about a microsecond, so `execute` makes one call and stores the answer unchanged. The
description, row count and iterator are computed on demand. Rows are the engine's tuples, unless they have typed values.
"""

from __future__ import annotations

import io
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, NoReturn, Self

from exdbsql.commands.syntax.copy_syntax import Copy as Statement
from exdbsql.common.result import Answer, Parameters, Row
from exdbsql.common.statement_arguments import check_text
from exdbsql.dbapi.copy_stream import Copy
from exdbsql.dbapi.typed_results import loaded
from exdbsql.schema.errors import InterfaceError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.sqlstate import SYNTAX_ERROR
from exdbsql.schema.values.adaptation import adapt

if TYPE_CHECKING:
    from exdbsql.dbapi.connection import Connection


_NOTHING: Final[tuple[None, None, int, None]] = (None, None, -1, None)
"""In the place of an answer where no statement has given one."""


_NO_ROWS: Final[Iterator[Row]] = iter(())
"""An iterator that has ended, which any number of cursors may share."""

_PROCEDURES: Final = (
    "SELECT 1 FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = pronamespace "
    "WHERE prokind = 'p' AND proname = ?"
)


class Cursor:
    """Executes statements and fetches their rows. :meth:`Connection.cursor` creates it.

    Attributes:
        arraysize: the default number of rows for `fetchmany`; initially 1.
        connection: the cursor's connection.
        lastrowid: always None.
    """

    arraysize: int = 1
    lastrowid: None = None

    __slots__ = ("__dict__", "__weakref__", "_answer", "_iterator", "_run", "connection")

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self._run = connection._session.run
        self._answer: Answer | tuple[None, None, int, None] = _NOTHING
        self._iterator: Iterator[Row] | None = None

    def _forget(self) -> None:
        self._answer = _NOTHING
        self._iterator = None

    def execute(self, sql: str, parameters: Parameters = None) -> Self:
        """Execute one statement.

        Args:
            sql: the statement, with `?`, `$1` or `:name` placeholders.
            parameters: a sequence of values, or a mapping for `:name`.

        Returns:
            This cursor, so that ``for row in cursor.execute(…)`` works.

        Raises:
            Error: the statement failed; see :mod:`exdbsql.schema.errors`.
        """
        run = self._run  # faster than a method call on a slot
        try:
            answer = run(sql, parameters)
            self._answer = loaded(answer, self.connection.value_loader) if answer[0].typed_positions else answer
        except BaseException:
            self._forget()
            raise
        self._iterator = None
        return self

    def executemany(self, sql: str, parameters: Sequence[Any]) -> Self:
        """Execute a statement atomically for all parameter rows. This is the fast way to load rows.

        Raises:
            Error: as `execute`; InterfaceError for a statement that gives rows.
        """
        self._check_open()
        self._forget()
        rows = parameters if isinstance(parameters, (list, tuple)) else list(adapt(parameters))
        self._answer = self.connection._session.run_many(sql, rows)
        return self

    def copy(self, sql: str) -> Copy:
        """Start a COPY FROM STDIN or TO STDOUT and return a context manager, as in psycopg 3.

        Raises:
            ProgrammingError: another statement, or a COPY with a file, which `execute` runs (42601).
            Error: as `execute`.
        """
        self._check_open()
        self._forget()
        check_text(sql)
        from exdbsql.commands.syntax.control import parse_control  # loads the SQL parser

        statement = parse_control(sql)
        if not isinstance(statement, Statement) or statement.file is not None:
            raise ProgrammingError(
                "copy() is for COPY ... FROM STDIN and COPY ... TO STDOUT",
                sqlstate=SYNTAX_ERROR,
                hint="execute() runs other statements",
            )
        session = self.connection._session
        return Copy(self, statement, session.copy_in(sql) if statement.is_from else session.copy_out(sql))

    def copy_expert(self, sql: str, file: Any, size: int = 256 * 1024) -> Self:
        """COPY between the database and an open file, as psycopg2 does.

        Args:
            sql: a COPY FROM STDIN or TO STDOUT.
            file: has ``read(size)`` or ``write(data)``; one opened for text gets and gives text.
            size: how much is read at once.

        Raises:
            Error: as `copy`; nothing is loaded then.
        """
        with self.copy(sql) as copy:
            if copy.is_from:
                while data := file.read(size):
                    copy.write(data)
            else:
                is_text = isinstance(file, io.TextIOBase)
                for part in copy:
                    file.write(part.decode(copy.encoding) if is_text else part)
        return self

    def take_answer(self, answer: Answer) -> None:
        """Store the row count of a completed COPY."""
        self._answer = answer

    def fetchone(self) -> Row | None:
        """The next row, or None after the last."""
        iterator = self._iterator
        if iterator is None or self.connection._closed:
            rows = self._answer[1]
            iterator = self._iterator = self._begin() if rows is None or self.connection._closed else iter(rows)
        row = next(iterator, None)
        if row is None and self._answer[3] is not None:
            return self._first_of_next_page()
        return row

    def _begin(self) -> Iterator[Row]:
        """The iterator of the rows, made when the first is fetched."""
        self._check_open()
        if self._iterator is None:
            rows = self._answer[1]
            if rows is None:
                raise InterfaceError(
                    "there is no result to fetch from",
                    hint="first execute a statement that returns rows, such as SELECT",
                )
            self._iterator = iter(rows)
        return self._iterator

    def _next_page(self) -> list[Row] | None:
        shape, rows, count, more = self._answer
        page = None if more is None else more()
        if page is None and shape is not None:
            self._answer = shape, rows, count, None
        return page

    def _first_of_next_page(self) -> Row | None:
        try:
            while (page := self._next_page()) is not None:
                if page:
                    self._iterator = iter(page)
                    return next(self._iterator)
        except BaseException:
            self.give_up()
            raise
        return None

    def give_up(self) -> None:
        """Discard the rest of the result after an interrupted fetch, so that no rows are skipped silently."""
        shape, _, count, _ = self._answer
        if shape is not None:
            self._answer, self._iterator = (shape, [], count, _given_up), None

    def fetchmany(self, size: int | None = None) -> list[Row]:
        """The next `size` rows (default `arraysize`), fewer at the end."""
        self._check_open()
        wanted = self.arraysize if size is None else size
        rows: list[Row] = []
        if wanted <= 0:
            return rows
        try:
            for row in self:
                rows.append(row)
                if len(rows) == wanted:
                    break
        except BaseException:
            if rows:
                self.give_up()
            raise
        return rows

    def fetchall(self) -> list[Row]:
        """Return all remaining rows. The list is not copied if no row has been fetched."""
        _, rows, _, more = self._answer
        if self._iterator is None and rows is not None and more is None and not self.connection._closed:
            self._iterator = _NO_ROWS
            return rows
        iterator = self._begin()
        try:
            rows = list(iterator)
            while (page := self._next_page()) is not None:
                rows += page
        except BaseException:
            self.give_up()
            raise
        return rows

    def fetch_arrow_table(self) -> Any:
        """Return all remaining rows as a ``pyarrow.Table``. Raises DataError if Arrow cannot hold a value."""
        return self.fetch_record_batch().read_all()

    def fetch_record_batch(self, rows_per_batch: int = 65_536) -> Any:
        """Hand the remaining rows to a ``pyarrow.RecordBatchReader``, which fetches them on demand."""
        from exdbsql.dbapi.arrow import record_batches

        if type(rows_per_batch) is not int or rows_per_batch < 1:
            raise InterfaceError(f"rows_per_batch must be a positive integer, not {rows_per_batch!r}")
        first = self._begin()
        shape, _, count, more = self._answer
        assert shape is not None
        self._answer, self._iterator = (shape, [], count, None), _NO_ROWS
        rest = () if more is None else chain.from_iterable(iter(more, None))
        return record_batches(shape.columns or (), chain(first, rest), rows_per_batch)

    def insert_arrow(self, table: str, data: Any, *, schema: str | None = None) -> Self:
        """Insert all rows of an Arrow table, record batch, reader or data frame, or none. Columns match by name.

        Raises:
            Error: as `copy`.
        """
        from exdbsql.dbapi.arrow import batch_reader, data_columns
        from exdbsql.dbapi.bulk_insert import copy_batches, match_columns, stored_columns
        from exdbsql.dbapi.range_indexes import range_indexes, with_indexes

        self._check_open()
        reader = batch_reader(data)
        target = ".".join(map(quote_name, (table,) if schema is None else (schema, table)))
        stored = stored_columns(self.connection, target)
        # An Arrow table keeps the metadata of its frame even after a sort, so only a frame's own index is trusted.
        is_frame = reader.schema.pandas_metadata and hasattr(type(data), "index")
        indexes = range_indexes(reader.schema, len(data), stored) if is_frame else {}
        names = [*data_columns(reader.schema), *indexes]
        columns = match_columns(names, stored)
        copy_batches(self, target, list(zip(names, columns, strict=True)), with_indexes(reader, indexes))
        return self

    def __iter__(self) -> Iterator[Row]:
        return self

    def __next__(self) -> Row:
        row = self.fetchone()
        if row is None:
            raise StopIteration
        return row

    @property
    def is_complete(self) -> bool:
        """Whether all rows have been received, so that fetching does not block."""
        return self._answer[3] is None

    @property
    def description(self) -> list[tuple[str, str, None, int | None, int | None, int | None, None]] | None:
        """Name, type, and sizes of each column of the result; None where there is none."""
        shape = self._answer[0]
        return None if shape is None else shape.description

    @property
    def rowcount(self) -> int:
        """The number of rows that the last statement returned or changed, or -1 if not applicable."""
        return self._answer[2]

    @property
    def statusmessage(self) -> str | None:
        """PostgreSQL's command tag of the last statement, ``INSERT 0 1`` for example."""
        shape, _, count, _ = self._answer
        return None if shape is None else shape.tag(max(count, 0))

    def callproc(self, name: str, parameters: Sequence[Any] = ()) -> Sequence[Any]:
        """Call a function or procedure, and make its value or output arguments available as the result set.

        Args:
            name: a function or procedure. One that SQL has defined may have a schema.
            parameters: its arguments.

        Returns:
            The unchanged parameters.

        Raises:
            Error: as `execute`; ProgrammingError (42883) where there is no such function for these arguments.
        """
        schema, _, bare = name.rpartition(".")
        scope = "nspname = ?" if schema else "pg_function_is_visible(p.oid)"
        self.execute(f"{_PROCEDURES} AND {scope}", [bare, schema] if schema else [bare])
        verb = "CALL" if self.fetchall() else "SELECT"
        routine = ".".join(map(quote_name, filter(None, (schema, bare))))
        self.execute(f"{verb} {routine}({', '.join('?' * len(parameters))})", parameters)
        return parameters

    def nextset(self) -> None:
        """Return None, because a statement has at most one result set."""
        self._check_open()

    def setinputsizes(self, sizes: Sequence[Any]) -> None:
        """Do nothing, as PEP 249 allows."""
        self._check_open()

    def setoutputsize(self, size: int, column: int | None = None) -> None:
        """Do nothing, as PEP 249 allows."""
        self._check_open()

    def _check_open(self) -> None:
        if self.connection._closed:
            raise InterfaceError("the connection is closed", sqlstate="08003")
        if self._run is _closed:
            raise InterfaceError("the cursor is closed")

    def close(self) -> None:
        """Close the cursor and release its rows. Repeated calls have no effect."""
        self._forget()
        self._run = _closed

    def __reduce__(self) -> NoReturn:
        raise TypeError("a cursor cannot be copied or pickled; its rows can")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def _given_up() -> NoReturn:
    raise InterfaceError(
        "the rest of this result was discarded after an interrupted or failed fetch",
        hint="run the query again",
    )


def _closed(sql: str, parameters: Parameters = None) -> NoReturn:
    raise InterfaceError("the cursor is closed")
