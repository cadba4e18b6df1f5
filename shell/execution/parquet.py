r"""``\copy ... (FORMAT parquet)``. The shell converts the file, so the server needs no pyarrow."""

from typing import BinaryIO, Final

from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.common.result import Result
from exdbsql.dbapi import arrow
from exdbsql.dbapi.bulk_insert import copy_batches, match_columns, stored_columns
from exdbsql.dbapi.connection import Connection
from exdbsql.dbapi.range_indexes import range_indexes, with_indexes
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, NotSupportedError, OperationalError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_names
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.shell.render.progress import progress_bar

# isort: split
import pyarrow as pa  # after `arrow`, which explains a missing package
import pyarrow.parquet as pq

_CHANGES: Final = ("insert", "update", "delete", "merge")


def load_parquet(connection: Connection, copy: Copy, file: BinaryIO) -> Result:
    """Load the file's columns by name, or those that the statement lists."""
    table, cursor = _table_text(copy), connection.cursor()
    try:
        source = pq.ParquetFile(file, page_checksum_verification=True)
        columns = copy.columns or stored_columns(connection, table)
        indexes = range_indexes(source.schema_arrow, source.metadata.num_rows, columns)
        names = [*arrow.data_columns(source.schema_arrow), *indexes]
        pairs = list(zip(names, match_columns(names, columns), strict=True))
        if copy.columns:
            pairs = [(name, column) for name, column in pairs if column in columns]
            for missing in set(columns) - {column for _, column in pairs}:
                raise ProgrammingError(
                    f'the file has no column "{missing}"',
                    sqlstate=states.UNDEFINED_COLUMN,
                    hint=f"Its columns are {', '.join(names)}.",
                )
        with progress_bar("COPY") as report:
            stored = [name for name, _ in pairs if name not in indexes]
            batches = with_indexes(source.iter_batches(arrow.BATCH_ROWS // 8, columns=stored), indexes)
            copy_batches(cursor, table, pairs, batches, copy.where, lambda done: report(done, source.metadata.num_rows))
    except (pa.ArrowException, OSError) as error:
        raise DataError(f"cannot read the Parquet file: {error}", sqlstate="22P04") from error
    return Result(None, [], cursor.rowcount, f"COPY {cursor.rowcount}", tuple(connection.take_notices()))


def save_parquet(connection: Connection, copy: Copy, file: BinaryIO) -> Result:
    """Write the rows of a table or query."""
    query = copy.query
    if not query:
        table = _table_text(copy)
        query = f"SELECT {quote_names(copy.columns or stored_columns(connection, table))} FROM {table}"
    elif not _gives_rows(query):
        raise NotSupportedError("COPY query must have a RETURNING clause")
    cursor = connection.execute(query)
    reader = cursor.fetch_record_batch()
    for name in reader.schema.names:
        if reader.schema.names.count(name) > 1:
            raise ProgrammingError(f'the result has several columns "{name}"', sqlstate=states.DUPLICATE_COLUMN)
    count = 0
    try:
        with pq.ParquetWriter(file, reader.schema, write_page_checksum=True) as writer, progress_bar("COPY") as report:
            for batch in reader:
                writer.write_batch(batch)
                report(count := count + batch.num_rows, cursor.rowcount)
        file.flush()
    except (pa.ArrowException, OSError) as error:
        raise OperationalError(f"cannot write the Parquet file: {error}", sqlstate=states.IO_ERROR) from error
    return Result(None, [], count, f"COPY {count}", tuple(connection.take_notices()))


def _gives_rows(query: str) -> bool:
    """Decided before the statement runs, so that a change without a result has no effect."""
    tokens = list(tokenize(query))
    if not (tokens[0].is_symbol("(") or tokens[0].is_word("with", "select", "values", "table", *_CHANGES)):
        return False
    depth, changes = 0, False
    for token in tokens:
        depth += token.is_symbol("(") - token.is_symbol(")")
        if not depth and token.is_word("select", "returning") and (not changes or token.is_word("returning")):
            return True
        changes |= not depth and token.is_word(*_CHANGES)
    return not changes


def _table_text(copy: Copy) -> str:
    text = copy.text[copy.position :]
    tokens = list(tokenize(text))
    last = 0
    while tokens[last + 1].is_symbol("."):
        last += 2
    return text[: tokens[last].end]
