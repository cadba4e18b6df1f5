"""The stream object that `Cursor.copy` returns.

The interface follows psycopg 3 (https://www.psycopg.org/psycopg3/docs/basic/copy.html)::

    with cursor.copy("COPY t (id, name) FROM STDIN") as copy:
        for row in rows:
            copy.write_row(row)

    with cursor.copy("COPY t TO STDOUT (FORMAT csv)") as copy:
        for data in copy:
            file.write(data)

Leaving the block completes a COPY FROM. An exception in the block aborts it, and no rows are loaded.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Self

from exdbsql.commands.copy.reading import RowReader
from exdbsql.commands.syntax.copy_syntax import Copy as Statement
from exdbsql.common.interface import CopyInput, CopyOutput
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.types.sql_types import TEXT
from exdbsql.schema.types.type_names import parse_type
from exdbsql.schema.values.adaptation import adapt_all

if TYPE_CHECKING:
    from exdbsql.dbapi.cursor import Cursor

_ROWS_AT_ONCE: Final = 1000


class Copy:
    """A COPY in progress. :meth:`Cursor.copy` returns it for use as a context manager."""

    def __init__(self, cursor: Cursor, statement: Statement, stream: CopyInput | CopyOutput) -> None:
        self._cursor = cursor
        self._statement = statement
        self._input = stream if statement.is_from else None
        self._output = None if statement.is_from else stream
        self._rows: list[Sequence[Any]] = []
        self._types: Sequence[str] | None = None

    @property
    def is_from(self) -> bool:
        """Whether it is COPY FROM."""
        return self._statement.is_from

    @property
    def encoding(self) -> str:
        """Python's name of the encoding of the bytes."""
        return self._statement.options.encoding

    # --- COPY FROM -----------------------------------------------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview | str) -> None:
        """Send a chunk of input, split at any position. Bytes use the statement's encoding (default UTF-8).

        Raises:
            DataError: the input is invalid. The error's context gives the position.
        """
        self._send_rows()
        self._to_server.write(data if isinstance(data, (str, bytes)) else bytes(data))

    def write_row(self, row: Sequence[Any]) -> None:
        """Send one row of Python values. None is NULL, and strings are parsed as the column's type.

        Raises:
            DataError, ProgrammingError: a value is invalid. Rows are buffered, so a later call may raise the error.
        """
        self._rows.append(adapt_all(tuple(row)))
        if len(self._rows) == _ROWS_AT_ONCE:
            self._send_rows()

    def write_rows(self, rows: Iterable[Sequence[Any]]) -> None:
        """Like `write_row`, for many rows of standard Python values."""
        self._send_rows()
        rest = iter(rows)
        while part := list(islice(rest, _ROWS_AT_ONCE)):
            self._to_server.write_rows(part)

    def _send_rows(self) -> None:
        if self._rows:
            rows, self._rows = self._rows, []
            self._to_server.write_rows(rows)

    @property
    def _to_server(self) -> CopyInput:
        if self._input is None:
            raise InterfaceError("cannot write to COPY ... TO")
        return self._input  # type: ignore[return-value]  # by its direction

    # --- COPY TO -------------------------------------------------------------------------------------------------------

    @property
    def _from_server(self) -> CopyOutput:
        if self._output is None:
            raise InterfaceError("cannot read from COPY ... FROM")
        return self._output  # type: ignore[return-value]  # by its direction

    def read(self) -> bytes:
        """Return the next chunk of complete lines, or empty bytes at the end."""
        return self._from_server.read()

    def __iter__(self) -> Iterator[bytes]:
        while data := self.read():
            yield data

    def set_types(self, types: Sequence[str]) -> None:
        """Make `rows` return values of these SQL types instead of strings."""
        self._types = types

    def rows(self) -> Iterator[tuple[Any, ...]]:
        """Yield tuples of strings, or of typed values after `set_types`. NULL is None."""
        columns = self._from_server.columns
        kinds = [TEXT] * len(columns) if self._types is None else [parse_type(name) for name in self._types]
        reader = RowReader("", [column.name for column in columns], kinds, self._statement.options)
        last = False
        while not last:
            data = self.read()
            last = not data
            reader.feed(data, last=last)
            yield from reader.rows
            reader.rows.clear()

    def read_row(self) -> tuple[Any, ...] | None:
        """The next row, as `rows` gives it, or None; not to be mixed with `read`."""
        if not hasattr(self, "_row_iterator"):
            self._row_iterator = self.rows()
        return next(self._row_iterator, None)

    # --- the end -------------------------------------------------------------------------------------------------------

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._input is None:
            if kind is None:
                self._cursor.take_answer(self._from_server.finish())
            return
        if kind is None:
            self._send_rows()
            self._cursor.take_answer(self._to_server.finish())
        else:
            self._to_server.abort(f"error from Python: {kind.__name__} - {error}")
