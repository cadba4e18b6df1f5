"""`read_table`: a partition is a key range, which its task reads from every node."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import compress, pairwise
from typing import Any, Final
from uuid import uuid4

import dask.dataframe as dd
import pandas as pd
import pyarrow as pa

from exdbsql.common.pages import unpack_columns
from exdbsql.common.result import ColumnInfo
from exdbsql.dbapi.arrow import arrow_type, to_array
from exdbsql.dbapi.connection import Connection
from exdbsql.integrations.dask.segments import Segments, find_segments
from exdbsql.integrations.dask.versions import NodeRows, consistent_answers, newest_rows
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import InterfaceError, NotSupportedError, ProgrammingError
from exdbsql.schema.types import codec

PARTITION_ROWS: Final = 100_000
_SAMPLES_PER_NODE: Final = 16
_DTYPES: Final = {
    pa.bool_(): pd.BooleanDtype(),
    pa.int16(): pd.Int16Dtype(),
    pa.int32(): pd.Int32Dtype(),
    pa.int64(): pd.Int64Dtype(),
    pa.string(): pd.StringDtype("pyarrow"),
}


@dataclass(frozen=True)
class _Scan:
    """The arguments of all tasks. `token` keeps Dask from reusing the results of an earlier call."""

    segments: Segments
    where: str
    decimals: bool
    token: str

    def __dask_tokenize__(self) -> str:
        return self.token


def read_table(
    url: str,
    table: str,
    columns: Sequence[str] | None = None,
    where: str | None = None,
    *,
    partition_rows: int = PARTITION_ROWS,
    decimals: bool = True,
) -> Any:
    """Return a Dask DataFrame with the newest version of every row on any node.

    Args:
        url: an ``exdb://`` URL of at least one node.
        table: the table's name, optionally with its schema.
        columns: the columns to read; all by default.
        where: an SQL condition on one row, which the nodes evaluate.
        partition_rows: the most rows that a task reads, counting the copies on all nodes.
        decimals: read ``numeric(p, s)`` exactly. False rounds to floats, for which Dask has more aggregates.

    Raises:
        NotSupportedError: with `decimals`, a numeric column has no precision that Arrow can hold.
        OperationalError: a member is not reachable. A task also raises ConflictError for an unresolved conflict.
        ProgrammingError: the table, a column or the condition is invalid, or the role lacks SELECT.
    """
    if type(partition_rows) is not int or partition_rows < 1:
        raise InterfaceError(f"partition_rows must be a positive integer, not {partition_rows!r}")
    if isinstance(columns, str) or not isinstance(where, str | None):
        raise InterfaceError("columns must be a list of names, and where must be SQL text")
    segments = find_segments(url, table)
    names = [column.name for column in segments.columns] if columns is None else list(columns)
    if len(set(names)) < len(names):
        raise ProgrammingError("a column is specified more than once", sqlstate=states.DUPLICATE_COLUMN)
    scan = _Scan(segments, where or "", decimals, uuid4().hex)
    meta = _frame(_schema(scan, names).empty_table())
    with segments.connected(min(segments.urls)) as connection:
        _fetch(connection, scan, names, b"")  # reports an invalid condition now
    ranges = [codec.pack(bounds) for bounds in pairwise([None, *_boundaries(scan, partition_rows), None])]
    return dd.from_map(_read_partition, ranges, args=[scan], meta=meta, label="exdbsql-read")


def _boundaries(scan: _Scan, partition_rows: int) -> list[Any]:
    """Each sample stands for `step` rows. A range can also hold fewer than `step` rows of each node beyond those."""
    segments, nodes = scan.segments, len(scan.segments.urls)
    step = max(1, partition_rows // (_SAMPLES_PER_NODE * nodes))
    samples = []
    for node in segments.urls:
        with segments.connected(node) as connection:
            query = "SELECT key FROM exdb_segment_samples(?, ?)"
            samples += [codec.unpack_tuples(key) for (key,) in connection.execute(query, [segments.table, step])]
    every = max(1, partition_rows // step - 2 * nodes)
    return list(dict.fromkeys(sorted(samples)[every::every]))


def _fetch(connection: Connection, scan: _Scan, columns: Sequence[str], bounds: bytes) -> list[Any]:
    query = "SELECT count, keys, dots, data FROM exdb_segment_rows(?, ?, ?::text[], ?, ?)"
    arguments = [scan.segments.table, scan.segments.description["form"], list(columns), scan.where, bounds]
    return connection.execute(query, arguments).fetchall()


def _read_partition(bounds: bytes, scan: _Scan, columns: list[str]) -> Any:
    segments = scan.segments
    schema = _schema(scan, columns)
    parts = []
    with ExitStack() as stack:
        connections = {node: stack.enter_context(segments.connected(node)) for node in segments.urls}
        answers = consistent_answers(
            connections,
            lambda node: NodeRows(node, connections[node], _fetch(connections[node], scan, columns, bounds)),
        )
        for answer in answers:
            chosen = newest_rows(segments, answers, answer).tolist() if answer.knowledge else None
            parts.append(_chosen_rows(scan.segments, answer, chosen, schema))
    if not columns:
        return pd.DataFrame(index=pd.RangeIndex(sum(count for count, _ in parts)))
    return _frame(pa.Table.from_batches([batch for _, batch in parts], schema))


def _chosen_rows(segments: Segments, answer: NodeRows, chosen: list[bool] | None, schema: Any) -> tuple[int, Any]:
    """The number of rows and their record batch. A superseded value is not converted, because that could fail."""
    columns: list[list[Any]] = [[] for _ in schema]
    end = 0
    for page in answer.pages:
        wanted = [True] * page.count if chosen is None else chosen[end : end + page.count]
        end += page.count
        if any(wanted):
            for column, values in zip(columns, unpack_columns(page.data), strict=True):
                column += compress(values, wanted)
    arrays = list(map(to_array, columns, schema, map(segments.column, schema.names)))
    return end if chosen is None else sum(chosen), pa.record_batch(arrays, schema=schema)


def _schema(scan: _Scan, names: Sequence[str]) -> Any:
    return pa.schema([(name, _fixed_type(scan.segments.column(name), scan.decimals)) for name in names])


def _fixed_type(column: ColumnInfo, decimals: bool) -> Any:
    """All partitions need one type, so a numeric column without a precision can be read only as a float."""
    kind = arrow_type(column)
    if kind is None and decimals:
        raise NotSupportedError(
            f'column "{column.name}" of type {column.type_name} cannot be read exactly',
            hint="Pass decimals=False to round it to a float, or leave it out of columns.",
        )
    if kind is None or (pa.types.is_decimal(kind) and not decimals):
        return pa.list_(pa.float64()) if column.type_name.endswith("[]") else pa.float64()
    return kind


def _frame(table: Any) -> Any:
    return table.to_pandas(types_mapper=_dtype, date_as_object=False)


def _dtype(kind: Any) -> Any:
    """No column has the dtype object, because Dask would convert its values to strings."""
    if pa.types.is_floating(kind) or (pa.types.is_temporal(kind) and not pa.types.is_time(kind)):
        return None
    return _DTYPES.get(kind) or pd.ArrowDtype(kind)
