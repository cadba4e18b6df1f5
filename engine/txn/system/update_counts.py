"""Counts the updates of rows, so that ``xmin`` changes even if an update repeats earlier values.

Rows have no version field, and few programs read ``xmin``. The counts of a table therefore begin with its first reader.
A commit writes them together with its rows, so two commits conflict on a count only if they conflict on its row.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import Changes, changes_of
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.objects.system_tables import COUNTED_TABLES, UPDATE_COUNTS
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.types.codec import pack, unpack_tuples

_SWEPT_AT_ONCE: Final = 500


def can_count(database: EngineState, store: StoredTable) -> bool:
    """Whether a store is that of a committed, replicated table."""
    return store.kind is REPLICATED and database.tables_by_id.get(store.definition.id) is store


def is_counted(database: EngineState, store: StoredTable) -> bool:
    """Whether commits count the updates of a table."""
    is_listed = database.tables_by_id[COUNTED_TABLES.id].newest(store.definition.id) is not None
    return is_listed and can_count(database, store)


def _key_types(store: StoredTable) -> str:
    """The types of the primary key. They are part of a count's key, so that DDL on them makes the count stale."""
    return ",".join(store.definition.columns[at].type.name for at in store.definition.key_positions)


def _count_key(store: StoredTable, key: Key, row: Row) -> Key:
    """The key of a row's count. It uses the stored row, because equal keys such as 1 and 1.0 are packed differently."""
    return store.definition.id, pack([_key_types(store), key if store.key_of is None else store.key_of(row)])


def update_count(transaction: Transaction, store: StoredTable, key: Key, row: Row, *, is_written: bool) -> int:
    """The count of a row that a transaction reads. That of a row that it has written is the count after its commit."""
    is_summarized = transaction.newer_tables.get(store, 0) > transaction.snapshot
    snapshot = NEWEST if is_summarized or (store, key) in (transaction.newer_rows or ()) else transaction.snapshot
    found = transaction._database.tables_by_id[UPDATE_COUNTS.id].get(_count_key(store, key, row), snapshot)
    return (0 if found is None else found[-1]) + (is_written and store.get(key, snapshot) is not None)


def write_counts(transaction: Transaction) -> None:
    """Add the new counts to a transaction that is about to commit."""
    database, snapshot = transaction._database, transaction.snapshot
    counts = database.tables_by_id[UPDATE_COUNTS.id]
    for store, writes in changes_of(transaction):
        for batch in batches_of(writes) if is_counted(database, store) else ():
            written: dict[Key, Row | None] = {}
            for (key, row), old in zip(batch.items(), store.get_many(batch, snapshot), strict=True):
                if old is None:
                    continue
                count_key = _count_key(store, key, row or old)
                found = counts.get(count_key, snapshot)
                if row is not None:
                    written[count_key] = (*count_key, 1 if found is None else found[-1] + 1)
                elif found is not None:
                    written[count_key] = None
            transaction.write(counts, written)


def counting(database: EngineState, table_id: int) -> Changes:
    """The changes that begin the counts of a table, and forget the dropped tables."""
    listed = database.tables_by_id[COUNTED_TABLES.id]
    dropped = sorted(listed.rows_at().keys() - database.tables_by_id.keys())
    return [(listed, {**dict.fromkeys(dropped), table_id: (table_id,)})]


def _is_stale(database: EngineState, table_id: int, packed: bytes) -> bool:
    store, (types, key) = database.tables_by_id.get(table_id), unpack_tuples(packed)
    return store is None or types != _key_types(store) or store.newest(key) is None


def stale_counts(database: EngineState) -> Iterator[list[Key]]:
    """Yield in batches the keys of the counts whose rows TRUNCATE or DDL has removed. A batch may be empty."""
    reader = database.begin(read_only=True)
    try:
        for keys, _ in database.tables_by_id[UPDATE_COUNTS.id].export(reader.snapshot, _SWEPT_AT_ONCE):
            yield [key for key in keys if _is_stale(database, *key)]
    finally:
        reader.end()


def sweeping(database: EngineState, keys: Iterable[Key]) -> Changes:
    """The changes that remove those of some counts that are still stale."""
    counts = database.tables_by_id[UPDATE_COUNTS.id]
    return [(counts, {key: None for key in keys if counts.newest(key) is not None and _is_stale(database, *key)})]
