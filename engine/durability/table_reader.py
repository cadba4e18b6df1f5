"""Encodes a table at a snapshot in small steps, without copying its rows."""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.column_batches import BY_COLUMN, pack_batches
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import rows_fit

_CHUNK_COST: Final = 4000
"""In units of one integer column. It is about half a millisecond."""
_COLUMN_SPEEDUP: Final = 4
_FASTER_BY_COLUMN: Final = frozenset(
    {"numeric", "date", "timestamp with time zone", "timestamp without time zone", "uuid", "jsonb"}
)


def rows_per_chunk(table: Table, by_column: bool = False) -> int:
    """Return how many rows are encoded in a short step."""
    kinds = [column.type for column in table.columns]
    costs = (_cost(kind) // (_COLUMN_SPEEDUP if by_column and kind.name in _FASTER_BY_COLUMN else 1) for kind in kinds)
    return max(_CHUNK_COST // (3 + sum(costs)), 1)


def _cost(kind: SqlType) -> int:
    if kind.is_integer or kind.is_float or kind.is_text or kind.name in ("boolean", "bytea"):
        return 1
    return 30 if kind.is_json or kind.is_array or kind.is_record else 8


def row_chunks(
    store: StoredTable, batches: Iterator[tuple[list[Key], list[Row]]], max_bytes: int, by_column: bool
) -> Iterator[tuple[bytes, int]]:
    """Yield the "rows" chunks of an image, each with its number of rows."""
    for keys, rows in batches:
        if rows:  # The verification of a backup refuses an empty chunk.
            yield from _packed(store.definition.id, keys if store.primary is None else None, rows, max_bytes, by_column)


def _packed(
    table_id: int, keys: list[Key] | None, rows: list[Row], max_bytes: int, by_column: bool
) -> Iterator[tuple[bytes, int]]:
    if len(rows) == 1 or rows_fit(rows, max_bytes):
        content = (BY_COLUMN, pack_batches(keys, rows)) if by_column else (keys, rows)
        yield pack(["rows", table_id, *content]), len(rows)
        return
    middle = len(rows) // 2
    for half in (slice(middle), slice(middle, None)):
        yield from _packed(table_id, None if keys is None else keys[half], rows[half], max_bytes, by_column)
