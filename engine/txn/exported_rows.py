"""Reads whole tables for a checkpoint, a backup or another node, and packs their rows, in short steps."""

from collections.abc import Iterator, Mapping

from exdbsql.engine.mvcc.base.derived_rows import sized_batches
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.column_batches import BY_COLUMN, pack_batches
from exdbsql.schema.types.value_size import rows_fit


def exported_rows(
    transaction: Transaction, batch_rows: Mapping[StoredTable, int]
) -> Iterator[tuple[StoredTable, Iterator[tuple[list[Key], list[Row]]]]]:
    """Yield each table of `batch_rows` with its rows, in batches of at most that size. A batch can be empty.

    The caller reads all batches of a table before it asks for the next. Commits keep versions for the transaction, so
    it ends before the tables on disk, which are pinned instead. From then on, a dropped table may be emptied
    (:mod:`exdbsql.engine.mvcc.freeing`), so the caller must take all else that it needs from the tables beforehand.
    """
    pinned = {}
    for store, size in batch_rows.items():
        if store.is_on_disk:
            pinned[store] = sized_batches(store.rows_at(transaction.snapshot), size)
        else:
            yield store, store.export(transaction.snapshot, size)
    transaction.end()
    yield from pinned.items()


def packed_rows(
    table_id: int, keys: list[Key] | None, rows: list[Row], by_column: bool, value_bytes: int, chunk_bytes: int = 0
) -> Iterator[tuple[bytes, int]]:
    """Yield a batch as "rows" chunks, each with its number of rows. Only a single row can exceed the bounds.

    Args:
        value_bytes: bounds the values that are packed at once. Packing copies them several times, and holds the GIL.
        chunk_bytes: bounds a packed chunk; 0 for no bound.
    """
    count = (len(rows) + 1) // 2
    if len(rows) <= 1 or rows_fit(rows, value_bytes):
        content = (BY_COLUMN, pack_batches(keys, rows)) if by_column and rows else (keys, rows)
        chunk = pack(["rows", table_id, *content])
        if not chunk_bytes or len(chunk) <= chunk_bytes or len(rows) <= 1:
            yield chunk, len(rows)
            return
        count = max(min(len(rows) * chunk_bytes // len(chunk), count), 1)  # Halving would repack a large row.
        del chunk, content
    for start in range(0, len(rows), count):
        some = slice(start, start + count)
        yield from packed_rows(table_id, keys and keys[some], rows[some], by_column, value_bytes, chunk_bytes)
