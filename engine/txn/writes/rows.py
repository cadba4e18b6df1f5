"""Inserts rows, and checks primary keys, unique indexes and exclusion constraints.

With waiting locks, a check has three steps:

1. It looks for a visible row that has the value. If there is one, it waits for an open change of that row.
2. It locks the value, which waits for another transaction that has written it.
3. It looks for a row that has got the value since the snapshot.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import filterfalse
from typing import Any

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.moved_rows import new_origin
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.lock_needs import (
    holders,
    rows_of,
    value_lock,
)
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.txn.row_locker import NEW_KEY, Need
from exdbsql.engine.txn.row_locks import catch_up, lock_rows
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import Error, IntegrityError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.isolation.lock_modes import PROBE, REPLACED
from exdbsql.schema.memory.gc_untracking import BULK
from exdbsql.schema.sqlstate import UNIQUE_VIOLATION
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

Changed = dict[Key, Row | None]
"""The keys that a statement has written, each with the row that it has replaced, or None."""


def insert_rows(
    txn: Transaction, store: StoredTable, rows: Sequence[Row], origins: Sequence[Key | None] = ()
) -> Changed:
    """Write new rows, or moved ones with their `origins`. `check_keys` must follow. A taken primary key raises 23505."""
    if txn.newer_rows:
        catch_up(txn)
    key_of, is_taken = store.key_of, False
    writes: dict[Key, Row | None] = {}
    keys: Changed = {}
    if key_of is None:
        row_ids = iter(txn._database.row_ids.allocate(store, len(rows), partial(_has_rows, txn, store)))
    if len(rows) > 1 and (store.is_on_disk or (store in txn.by_table and txn.by_table[store].is_spilled)):
        new = row_ids if key_of is None else map(key_of, rows)
        keys = dict.fromkeys(writes := dict(zip(new, rows, strict=True)))
        is_taken = key_of is not None and (len(keys) < len(rows) or any(txn.get_each(store, keys)))
    else:
        if len(rows) >= BULK and store.sharing.is_wanted(rows):
            rows = store.sharing.many(rows)
        for row in rows:
            if preempted:
                give_way()
            if key_of is None:
                key = next(row_ids)
            elif txn.get(store, key := key_of(row)) is not None or key in keys:
                is_taken = True
            writes[key], keys[key] = row, None
    if is_taken and key_of is not None:
        _await_free_keys(txn, store, [*map(key_of, rows)])
    if origins:
        txn.replace_origins(store, dict(zip(keys, origins, strict=True)))
    elif store in txn.by_table and (reused := txn.by_table[store].deleted_among(keys)):
        txn.replace_origins(store, {key: new_origin() for key in reused})
    txn.write(store, writes)
    if txn.takes_locks and key_of is not None and keys and txn.is_shared(store):
        txn.locker.lock_soon([(rows_of(store), keys, NEW_KEY)], partial(_verify_keys, txn, store, keys))
    return keys


def _has_rows(txn: Transaction, store: StoredTable, row_ids: range) -> bool:
    """No result depends on this read, so a SERIALIZABLE transaction does not record it."""
    return Reads.get_each(txn, store, row_ids).count(None) < len(row_ids)


def _await_free_keys(txn: Transaction, store: StoredTable, keys: list[Key]) -> None:
    assert store.primary is not None
    seen: set[Key] = set()
    for key in keys:
        if preempted:
            give_way()
        while key in seen or txn.get(store, key) is not None:
            if key in seen or not _has_changed(txn, store, [key]):
                raise constraints.unique_violation(store, store.primary, key)
        seen.add(key)
    for key in keys:  # The waits have moved the snapshot.
        if txn.get(store, key) is not None:
            raise constraints.unique_violation(store, store.primary, key)


def _has_changed(txn: Transaction, store: StoredTable, keys: list[Key]) -> bool:
    """Wait for an open change of rows that cause a violation. Return whether the check must look again."""
    return txn.takes_locks and bool(lock_rows(txn, store, keys, PROBE, txn.snapshot)) and catch_up(txn)


def check_keys(txn: Transaction, store: StoredTable, changed: Changed) -> None:
    """Check and lock the new unique values of written rows.

    Raises:
        IntegrityError: 23505, 23P01.
        DataError: the expression of an index fails for a row.
    """
    if txn.newer_rows:
        catch_up(txn)
    deferred = txn.deferral.deferred_of(store) if store.deferrable_keys else ()
    for index in store.checked_indexes if changed else ():
        overlay, values = txn.by_table[store], {}
        writes = overlay.writes if isinstance(overlay.writes, dict) else overlay.writes.prefetched(changed)
        for key, old in changed.items():
            if preempted:
                give_way()
            if (row := writes[key]) is not None:
                value = index.verify(row)
                if old is None or value != index.value_of(old):
                    values[key] = value
        if not (values and (index.unique or isinstance(index, ExclusionIndex))):
            continue
        while index.name not in deferred and (clash := constraints.seen_clash(overlay, index, values, txn.snapshot)):
            is_deferrable = any(one.name == index.name for one in store.deferrable_keys)
            uses_newest = is_deferrable and txn.isolation != READ_COMMITTED
            if uses_newest and not (clash := _remaining_clash(txn, index, values)):
                break
            if isinstance(txn, SerializableTransaction):
                txn.count(store)  # The error reveals a row, so the table counts as read.
            if uses_newest or not _has_changed(txn, store, [key for key, _ in txn.seek_items(index, clash[1])]):
                row = next((writes[key] for key in reversed(values) if values[key] == clash[0]), None)
                raise constraints.violation(index, *clash, row)
        if txn.takes_locks and txn.is_shared(store):
            _lock_values(txn, index, values, changed, is_deferred=index.name in deferred)


@contextmanager
def newest_snapshot(txn: Transaction, store: StoredTable) -> Iterator[int]:
    """Hold the snapshot for the check of a deferrable key. READ COMMITTED already has the newest one."""
    database = txn._database
    is_visible = database.tables_by_id.get(store.definition.id) is store  # Other snapshots lack uncommitted DDL.
    if txn.isolation == READ_COMMITTED or store.changed_at <= txn.snapshot or not is_visible:
        yield txn.snapshot
        return
    reader = database.begin(read_only=True)
    try:
        yield reader.snapshot
    finally:
        reader.end()


def _remaining_clash(txn: Transaction, index: Index, values: dict[Key, Any]) -> tuple[Any, Any] | None:
    """Wait for open changes of the rows that exclude the values. Then repeat `seen_clash` on the newest rows.

    Only a deferrable key allows this, because the transaction goes on to see both rows.
    """
    store, overlay = index.store, txn.by_table[index.store]
    if txn.takes_locks:
        new = yielding(filterfalse(index.is_null, values.values()))
        others = [key for value in new for _, key in holders(index, value) if key not in overlay.writes]
        lock_rows(txn, store, others, PROBE, NEWEST)  # With NEWEST, a change of these rows is no conflict.
    with newest_snapshot(txn, store) as snapshot:
        return constraints.seen_clash(overlay, index, values, snapshot)


def _lock_values(
    txn: Transaction, index: Index, values: dict[Key, Any], changed: Changed, *, is_deferred: bool
) -> None:
    new = [*filterfalse(index.is_null, values.values())]
    needs: list[Need] = []
    if index.unique and not index.is_computed and (rekeyed := [*filter(changed.get, values)]):
        needs.append((rows_of(index.store), rekeyed, REPLACED))
    if is_deferred:  # The check waits at the commit. Until then, a free value is locked so that others wait.
        txn.locker.lock(needs)
        txn.locker.lock([value_lock(index, new)], waits=False)
    else:
        txn.locker.lock_soon([*needs, value_lock(index, new)], partial(_verify_values, txn, index, new))


def _verify_keys(txn: Transaction, store: StoredTable, keys: Collection[Key]) -> None:
    """After a grant, raise an error if a commit since the snapshot has taken one of the primary keys."""
    for key in store.changed_keys(txn.snapshot, keys) if store.changed_at > txn.snapshot else ():
        if store.primary is not None and store.newest(key) is not None:
            raise _lost_race(txn, constraints.unique_violation(store, store.primary, key))
        if txn.isolation != READ_COMMITTED:
            raise constraints.write_conflict(store, key, None)
        txn.note_newer(store, key, None)


def _verify_values(txn: Transaction, index: Index, values: list[Any]) -> None:
    """Like `_verify_keys`, for unique values. A third transaction may be about to free such a value again."""
    for value in yielding(values) if index.store.changed_at > txn.snapshot else ():
        if newer := newer_holders(txn, index, value):
            txn.locker.lock([(rows_of(index.store), newer, PROBE)])
            for other in newer_holders(txn, index, value).values():
                raise _lost_race(txn, constraints.violation(index, value, other))


def newer_holders(txn: Transaction, index: Index, value: Any) -> dict[Key, Any]:
    """The rows that exclude a value and have changed since the snapshot, with their own values."""
    return {key: other for other, key in holders(index, value) if index.store.changed_since(key, txn.snapshot)}


def _lost_race(txn: Transaction, violation: IntegrityError) -> Error:
    """The violation, or a conflict if the transaction may have seen that the value was free."""
    may_have_read = txn.isolation != READ_COMMITTED and constraints.was_looked_for(violation, txn.arbiters)
    if isinstance(txn, SerializableTransaction):
        reads = (one for store, one in txn.reads.items() if store.name == violation.table)
        has_searched = any(one.whole or one.number > len(one.keys) for one in reads)
        may_have_read |= has_searched or violation.sqlstate == UNIQUE_VIOLATION
    return constraints.unique_conflict(violation) if may_have_read else violation
