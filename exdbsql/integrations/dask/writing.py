"""`write_table`: each task upserts its rows on the nodes that the hash of their keys selects."""

from collections.abc import Callable, Sequence
from decimal import Decimal
from hashlib import blake2b
from math import isfinite
from typing import Any, Final

import dask
import dask.dataframe as dd
import pandas as pd
import pyarrow as pa

from exdbsql.common.result import ColumnInfo, Row
from exdbsql.dbapi.arrow import exact_values
from exdbsql.engine.distributed.pieces import slices
from exdbsql.integrations.dask.segments import Segments, find_segments
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, InterfaceError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name, quote_names
from exdbsql.schema.types.sql_types import TEXT, SqlType
from exdbsql.schema.types.type_names import parse_type
from exdbsql.schema.values.adaptation import adapt_all
from exdbsql.schema.values.typed_value import TypedValue

_BATCH_ROWS: Final = 1000
_TASK_ROWS: Final = 100_000


def write_table(frame: Any, url: str, table: str) -> int:
    """Insert or update the rows of a Dask or pandas DataFrame, and return their number.

    A key always goes to the same node, so repeating a task or the whole call duplicates no row.

    Args:
        frame: its columns and named index levels must be columns of the table, and include the primary key.
        url: an ``exdb://`` URL of at least one node.
        table: an existing table with a primary key.

    Raises:
        OperationalError: a member is not reachable.
        ProgrammingError: the table has no primary key, or the columns do not match.
        Error: as for an INSERT. Rows that were written before remain.
    """
    if isinstance(frame, pd.DataFrame):
        # A Dask DataFrame would turn the values of object columns into strings.
        meta, parts = frame, [frame.iloc[at : at + _TASK_ROWS] for at in range(0, len(frame), _TASK_ROWS)]
    elif isinstance(frame, dd.DataFrame):
        meta, parts = frame._meta, frame.to_delayed()
    else:
        raise InterfaceError(f"expected a Dask or pandas DataFrame, got {type(frame).__name__}")
    segments = find_segments(url, table)
    names = [segments.column(name).name for name in _with_index(meta.iloc[:0]).columns]
    if len(set(names)) < len(names):
        raise ProgrammingError("a column is specified more than once", sqlstate=states.DUPLICATE_COLUMN)
    key = segments.description["key"]
    if not key or not set(key) <= set(names):
        problem = f"the DataFrame lacks a part of the key ({', '.join(key)})" if key else "it has no primary key"
        raise ProgrammingError(
            f"cannot write to table {table}: {problem}",
            sqlstate=states.INVALID_COLUMN_REFERENCE,
            hint="The primary key selects the node, and keeps a retried task from duplicating rows.",
        )
    write = dask.delayed(_write_partition)
    return int(sum(dask.compute(*(write(part, segments, names) for part in parts))))


def _with_index(frame: Any) -> Any:
    levels = [name for name in frame.index.names if name is not None and name not in frame.columns]
    return frame.reset_index(levels) if levels else frame


def _values(column: Any) -> Sequence[Any]:
    """Objects bypass Arrow, which would give all dicts the same keys."""
    if column.dtype == object:
        return adapt_all(column.where(column.notna(), None).tolist())
    try:
        return exact_values(pa.array(column))
    except (pa.ArrowException, ValueError, OverflowError) as error:
        raise DataError(f'column "{column.name}" has a value that cannot be converted: {error}') from error


def _write_partition(frame: Any, segments: Segments, names: list[str]) -> int:
    frame = _with_index(frame)
    nodes = sorted(segments.urls)
    key = [(names.index(name), _key_text(segments.column(name))) for name in segments.description["key"]]
    by_node: dict[int, list[Row]] = {node: [] for node in nodes}
    for row in zip(*(_values(frame[name]) for name in names), strict=True):
        text = "\0".join([text_of(row[at]) for at, text_of in key])
        by_node[nodes[int.from_bytes(blake2b(text.encode(), digest_size=8).digest()) % len(nodes)]].append(row)
    upsert = _upsert(segments, names)
    for node, rows in by_node.items():
        if rows:
            with segments.connected(node) as connection:
                for start in range(0, len(rows), _BATCH_ROWS):
                    batch = rows[start : start + _BATCH_ROWS]
                    for part in slices(batch):
                        connection.executemany(upsert, batch[part])
    return len(frame)


def _key_text(column: ColumnInfo) -> Callable[[Any], str]:
    """A function whose result is equal for values that the column stores as equal, such as 1, 1.0 and "1"."""
    try:
        base = parse_type(column.type_name)
        kind = SqlType(base.name, column.size, column.precision, column.scale, base.element, fields=base.fields)
    except ProgrammingError:  # an enum type
        kind = TEXT

    def text_of(value: Any) -> str:
        stored = kind.parse(value) if type(value) is str else kind.coerce(value)
        return _equal_text(stored, kind.format)

    return text_of


def _equal_text(value: Any, format_value: Callable[[Any], str] = str) -> str:
    if isinstance(value, Decimal | float) and isfinite(value):
        return str(hash(value))  # equal numbers have equal hashes, in every process
    if isinstance(value, TypedValue):
        return _equal_text(value.distribution_key())
    if isinstance(value, tuple | list):
        return ",".join(map(_equal_text, value))
    return "" if value is None else format_value(value)


def _upsert(segments: Segments, names: Sequence[str]) -> str:
    key = segments.description["key"]
    assignments = ", ".join(f"{quote_name(name)} = excluded.{quote_name(name)}" for name in names if name not in key)
    return (
        f"INSERT INTO {segments.description['name']} ({quote_names(names)}) OVERRIDING SYSTEM VALUE"
        f" VALUES ({', '.join('?' * len(names))}) ON CONFLICT ({quote_names(key)})"
        f" DO {f'UPDATE SET {assignments}' if assignments else 'NOTHING'}"
    )
