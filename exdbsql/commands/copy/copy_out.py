"""Executes COPY TO in a session. The query starts at once, and rows are formatted on demand."""

from __future__ import annotations

from collections.abc import Iterator

from exdbsql.commands.context import CommandSession
from exdbsql.commands.copy.copy_in import check_forced, column_names, no_relation
from exdbsql.commands.copy.writing import RowWriter
from exdbsql.commands.result_rows import ResultRows
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.common.result import Answer, ColumnInfo, Shape
from exdbsql.schema import sqlstate as states
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_names
from exdbsql.schema.model.objects.row_types import system_table


class CopyOut:
    """A COPY TO STDOUT in progress.

    Attributes:
        columns: the output columns.
        is_streamed: whether the query goes on while the output is read.

    Raises:
        ProgrammingError: a table or column does not exist, or the query is invalid.
        NotSupportedError: the statement returns no rows.
    """

    def __init__(self, session: CommandSession, copy: Copy) -> None:
        text = copy.query or _query_of(session, copy)
        planned = session.plan(text)
        if not planned.gives_rows:
            raise NotSupportedError("COPY query must have a RETURNING clause")
        shape, rows, _, more = session.run(text)
        described = planned.statement.columns or ()
        self.columns: tuple[ColumnInfo, ...] = shape.columns or ()
        names = [column.name for column in described]
        if copy.query:
            check_forced(copy, None, names)
        self.is_streamed, self._rows = more is not None, ResultRows(rows or [], more)
        writer = RowWriter(names, [column.type for column in described], copy.options, session.object_names)
        self._header = writer.header()
        self._chunks = writer.chunks(self._rows.batches())
        self._records = writer.records(self._rows.batches())

    def records(self) -> Iterator[list[bytes]]:
        """The output in batches of rows, as an alternative to `read`."""
        if self._header:
            yield [self._header]
        yield from self._records

    def read(self) -> bytes:
        """The next part of the text; empty at the end."""
        if self._header:
            header, self._header = self._header, b""
            return header
        return next(self._chunks, b"")

    def finish(self) -> Answer:
        """How many rows there were."""
        return Shape("COPY"), None, len(self._rows), None


def _query_of(session: CommandSession, copy: Copy) -> str:
    dictionary = session.dictionary
    store = session.tables.get(copy.table)
    if store is None:
        system = stored_system_relation(copy.table)
        if copy.table in dictionary.views or (system is not None and system.kind == "view"):
            raise ProgrammingError(
                f'cannot copy from view "{copy.table}"',
                sqlstate=states.WRONG_OBJECT_TYPE,
                hint="Try the COPY (SELECT ...) TO variant.",
            )
        if system is not None and (table := system_table(copy.table)) is not None:
            return f"SELECT {quote_names(column_names(table, copy))} FROM {system.schema}.{system.name}"
        raise no_relation(copy, dictionary.tables)
    if store.definition.partition_key is not None:
        raise ProgrammingError(
            f'cannot copy from partitioned table "{copy.table}"',
            sqlstate=states.WRONG_OBJECT_TYPE,
            hint="Try the COPY (SELECT ...) TO variant.",
        )
    names = column_names(store.definition, copy)
    return f"SELECT {quote_names(names)} FROM {session.names.shown(store.name)}"
