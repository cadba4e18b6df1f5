"""Loads Arrow data through COPY, matching its columns to a table's by name."""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from exdbsql.dbapi.arrow import to_rows
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.lexer.identifiers import fold, quote_names

if TYPE_CHECKING:
    from exdbsql.dbapi.connection import Connection
    from exdbsql.dbapi.cursor import Cursor


def stored_columns(connection: Connection, table: str) -> list[str]:
    """The columns that COPY of a table means. `table` is SQL text."""
    query = (
        "SELECT attname FROM pg_catalog.pg_attribute"
        " WHERE attrelid = ?::text::regclass AND attnum > 0 AND attgenerated = '' ORDER BY attnum"
    )
    return [name for (name,) in connection.session.execute(query, [table]).rows]


def match_columns(names: Sequence[str], columns: Sequence[str]) -> list[str]:
    """The column for each name in the data: the one of that name, or else the one that the unquoted name means."""
    return [name if name in columns or fold(name) not in columns else fold(name) for name in names]


def copy_batches(
    cursor: Cursor,
    table: str,
    pairs: Sequence[tuple[str, str]],
    batches: Iterable[Any],
    where: str = "",
    progress: Callable[[int], None] | None = None,
) -> None:
    """Insert all rows or none. `pairs` has the name in the data and in the table of each column to load."""
    if not pairs:
        raise DataError("the data has no columns")
    names, columns = zip(*pairs, strict=True)
    for name in names:
        if names.count(name) > 1:
            raise ProgrammingError(f'the data has several columns "{name}"', sqlstate=states.DUPLICATE_COLUMN)
    done = 0
    with cursor.copy(f"COPY {table} ({quote_names(columns)}) FROM STDIN {where and f'WHERE {where}'}") as copy:
        for batch in batches:
            copy.write_rows(to_rows(batch, names))
            if progress is not None:
                progress(done := done + batch.num_rows)
