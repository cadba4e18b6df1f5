"""Inserts rows, and checks primary keys, unique indexes and exclusion constraints.

With waiting locks, a check has three steps:

1. It looks for a visible row that has the value. If there is one, it waits for an open change of that row.
2. It locks the value, which waits for another transaction that has written it.
3. It looks for a row that has got the value since the snapshot.
"""

from collections.abc import Collection, Sequence
from functools import partial
from typing import Any

from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.gc_tuning import BULK
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.lock_needs import (
    NewValues,
    holders,
    new_values,
    replaced_keys,
    row_changes,
    rows_of,
    value_lock,
)
from exdbsql.engine.txn.row_locks import catch_up, lock_rows
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.isolation_levels import READ_COMMITTED
from exdbsql.schema.base.lock_modes import PROBE, REPLACED
from exdbsql.schema.base.preemption import give_way, preempted
from exdbsql.schema.errors import Error, IntegrityError
from exdbsql.schema.sqlstate import UNIQUE_VIOLATION


def insert_rows(txn: Transaction, store: TableStore, rows: Sequence[Row]) -> list[Key]:
    """Write new rows, and return their keys. `check_keys` must follow. Raises 23505 if a primary key is taken."""
    if not rows:
        return []
    if len(rows) >= BULK and store.sharing.is_wanted(rows):
        rows = store.sharing.many(rows)
    if store.key_of is None:
        first = txn._database.row_ids.take(len(rows))
        keys: list[Key] = [*range(first, first + len(rows))]
        txn.write(store, dict(zip(keys, rows, strict=True)))
        return keys
    keys = [*map(store.key_of, rows)]
    writes: dict[Key, Any] = dict(zip(keys, rows, strict=True))
    if len(writes) < len(keys) or any(txn.get_each(store, keys)):
        _await_free_keys(txn, store, keys)
    txn.write(store, writes)
    if txn.takes_locks and txn.is_shared(store):
        txn.locker.lock_soon([(rows_of(store), keys, REPLACED)], partial(verify_keys, txn, store, keys))
    return keys


def _await_free_keys(txn: Transaction, store: TableStore, keys: list[Key]) -> None:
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


def _has_changed(txn: Transaction, store: TableStore, keys: list[Key]) -> bool:
    """Wait for an open change of rows that cause a violation. Return whether the check must look again."""
    return txn.takes_locks and bool(lock_rows(txn, store, keys, PROBE, txn.snapshot)) and catch_up(txn)


def check_keys(txn: Transaction, store: TableStore, keys: list[Key]) -> None:
    """Check and lock the unique values of written rows.

    Raises:
        IntegrityError: 23505, 23P01.
        DataError: the expression of an index fails for a row.
    """
    deferred = txn.deferral.deferred_of(store) if store.deferrable_keys else ()
    while keys:
        try:
            constraints.check_statement(txn.by_table[store], keys, txn.snapshot, deferred)
            break
        except IntegrityError as error:
            if isinstance(txn, SerializableTransaction):
                txn.count(store)  # The error reveals a row, so the table counts as read.
            if error._taken is None:
                raise
            index, (value,) = store.indexes[error.constraint or ""], error._taken
            if not _has_changed(txn, store, [key for key, _ in txn.seek_items(index, value)]):
                raise
    if txn.takes_locks and keys and txn.is_shared(store):
        _lock_values(txn, store, keys, deferred)


def _lock_values(txn: Transaction, store: TableStore, keys: list[Key], deferred: Collection[str]) -> None:
    changes = row_changes(txn, store, keys)
    values = new_values(store, changes)
    now = [one for one in values if one[0].name not in deferred]
    needs = [(rows_of(store), replaced_keys(store, changes), REPLACED), *[value_lock(*one) for one in now]]
    txn.locker.lock_soon(needs, partial(verify_values, txn, store, now))
    if deferred:  # These checks wait at the commit. Until then, a free value is locked so that others wait.
        txn.locker.lock([value_lock(*one) for one in values if one[0].name in deferred], waits=False)


def verify_keys(txn: Transaction, store: TableStore, keys: Collection[Key]) -> None:
    """After a grant, raise an error if a commit since the snapshot has taken one of the primary keys."""
    if store.changed_at > txn.snapshot:
        assert store.primary is not None
        for key in keys:
            if preempted:
                give_way()
            if store.changed_since(key, txn.snapshot):
                if store.newest(key) is not None:
                    raise _lost_race(txn, constraints.unique_violation(store, store.primary, key))
                if txn.isolation != READ_COMMITTED:
                    raise constraints.write_conflict(store, key, None)
                txn.note_newer(store, key, None)


def verify_values(txn: Transaction, store: TableStore, values: NewValues) -> None:
    """Like `verify_keys`, for unique values. A third transaction may be about to free such a value again."""
    for index, listed in values if store.changed_at > txn.snapshot else ():
        for value in listed:
            if preempted:
                give_way()
            if newer := newer_holders(txn, index, value):
                txn.locker.lock([(rows_of(store), newer, PROBE)])
                for other in newer_holders(txn, index, value).values():
                    if isinstance(index, ExclusionIndex):
                        raise _lost_race(txn, constraints.exclusion_violation(index, value, other))
                    raise _lost_race(txn, constraints.unique_violation(store, index, value))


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
