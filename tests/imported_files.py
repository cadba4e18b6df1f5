"""Shows what the database stores for the plan of a data file."""

import tracemalloc
from contextlib import closing
from typing import NamedTuple

import pytest

import exdbsql
from exdbsql.shell.importing.files.source import open_source
from exdbsql.shell.importing.steps import Options
from exdbsql.shell.importing.translation.names import quote

TYPES = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0"


class Imported(NamedTuple):
    columns: list[str]
    types: list[str]
    rows: list[tuple]
    notes: str


def imported(path, existing=None, **options):
    """The values are text. `existing` has the column definitions of a table to append to."""
    chosen = Options(table="t", append=existing is not None, **options)
    with open_source(path, chosen) as plan, closing(exdbsql.connect()) as connection:
        (table,) = plan.tables
        connection.execute("SET TimeZone = 'UTC'")
        connection.execute(f"CREATE TABLE t ({existing})" if existing else table.create)
        types = [name for (name,) in connection.execute(f"{TYPES} ORDER BY attnum")]
        chunks = list(table.read(types))
        with connection.cursor().copy("COPY t FROM STDIN") as copy:
            copy.write(b"".join(chunk.data for chunk in chunks))
        texts = ", ".join(f"{quote(column)}::text" for column in table.columns)
        rows = connection.execute(f"SELECT {texts} FROM t").fetchall()
        assert len(rows) == table.row_count == sum(chunk.rows for chunk in chunks)
        notes = "\n".join(f"{note.subject}: {note.reason}" for note in plan.omissions)
        return Imported(list(table.columns), types, rows, notes)


def peak_bytes_until_error(path, message):
    tracemalloc.start()
    try:
        with pytest.raises(exdbsql.DataError, match=message):
            imported(path)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
