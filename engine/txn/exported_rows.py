"""Reads whole tables for a checkpoint, a backup or another node, in short steps."""

from collections.abc import Iterator, Mapping

from exdbsql.engine.mvcc.base.derived_rows import sized_batches
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.transaction import Transaction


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
