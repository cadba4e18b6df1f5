"""Finds and locks the existing row for ON CONFLICT. `arbiters` names the keys to consult, or is empty for all."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import filterfalse, starmap
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.exclusions import seen_conflict
from exdbsql.engine.txn.lock_needs import NewValues, new_values, rows_of, value_lock
from exdbsql.engine.txn.row_locker import NEW_KEY, Need
from exdbsql.engine.txn.row_locks import catch_up, changed_rows
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.rows import newer_holders
from exdbsql.schema.isolation.lock_modes import REPLACED
from exdbsql.schema.threads.preemption import give_way, preempted

_LARGEST_BATCH: Final = 1024
FEW_ROWS: Final = 8
"""So few rows are faster one by one."""


def find_conflict(
    txn: Transaction, store: StoredTable, arbiters: tuple[str, ...], row: Row
) -> tuple[Key, Row] | tuple[None, None]:
    """The visible row that conflicts with a proposed one, with its key."""
    if (store.name, arbiters) not in txn.arbiters:  # A concurrent insert of the value is then a retryable conflict.
        txn.arbiters |= {(store.name, arbiters)}
    if store.primary is not None and (not arbiters or store.primary.name in arbiters):
        key = store.primary.value_of(row)
        if (found := txn.get(store, key)) is not None:
            return key, found
    for index in store.unique_indexes:
        if (not arbiters or index.name in arbiters) and not index.is_null(value := index.verify(row)):
            for item in txn.seek_items(index, value):
                return item
    for index in store.exclusions:
        if not arbiters or index.name in arbiters:
            other = seen_conflict(index, txn.by_table.get(store), index.verify(row), None, txn.snapshot)
            if other is not None and (found := txn.get(store, other[1])) is not None:
                return other[1], found
    return None, None


def find_conflicts(txn: Transaction, store: StoredTable, arbiters: tuple[str, ...], rows: Sequence[Row]) -> list[Any]:
    """The result of `find_conflict` for each row."""
    if store.exclusions:
        return [find_conflict(txn, store, arbiters, row) for row in rows if not preempted or give_way()]
    txn.arbiters |= {(store.name, arbiters)}
    found: dict[int, Any] = {}
    for index in arbiter_indexes(store, arbiters):
        values = {at: index.verify(row) for at, row in enumerate(rows) if at not in found}
        wanted = [*filterfalse(index.is_null, dict.fromkeys(values.values()))]
        items = txn.get_many_items(store, wanted) if index.is_primary else txn.seek_many_items(index, wanted)
        holders = {index.value_of(item[1]): item for item in reversed(items)}
        found |= {at: holders[value] for at, value in values.items() if value in holders}
    return [found.get(at, (None, None)) for at in range(len(rows))]


def arbiter_indexes(store: StoredTable, arbiters: tuple[str, ...]) -> list[Index]:
    """The indexes that `find_conflict` consults."""
    indexes = store.primary, *store.unique_indexes, *store.exclusions
    return [index for index in indexes if index is not None and (not arbiters or index.name in arbiters)]


def independent_rows(indexes: Sequence[Index], rows: Iterable[Row]) -> Iterator[list[Row]]:
    """Divide rows into lists in which none conflicts with another in one of the unique indexes."""
    batch, taken = list[Row](), set[tuple[Index, Any]]()
    for row in rows:
        values = [(index, value) for index in indexes if not index.is_null(value := index.value_of(row))]
        if len(batch) == _LARGEST_BATCH or not taken.isdisjoint(values):
            yield batch
            batch, taken = [], set()
        batch.append(row)
        taken.update(values)
    yield batch


def lock_proposed(
    txn: Transaction, store: StoredTable, arbiters: tuple[str, ...], rows: Sequence[Row], mode: int
) -> Iterator[Row]:
    """Yield each row once its conflicting row is locked in `mode`, or else its own keys.

    A batch is locked only if that needs no wait. Waits are for single rows, in their order, as in PostgreSQL.
    """
    done, size = 0, _LARGEST_BATCH
    while done < len(rows):
        if preempted:
            give_way()
        batch = rows[done : done + size]
        if not txn.is_shared(store) or _try_lock(txn, store, arbiters, batch, mode):
            yield from batch
            done, size = done + len(batch), min(2 * size, _LARGEST_BATCH)
        else:
            size = max(len(batch) // 4, 1)


def _try_lock(txn: Transaction, store: StoredTable, arbiters: tuple[str, ...], rows: Sequence[Row], mode: int) -> bool:
    """Return False if a lock is busy, or if the snapshot had to move so that the search must be repeated."""
    existing: list[Key] = []
    new: list[Row] = []
    found = iter(find_conflicts(txn, store, arbiters, rows)) if len(rows) > FEW_ROWS else None
    for row in rows:
        if (key := (next(found) if found else find_conflict(txn, store, arbiters, row))[0]) is None:
            new.append(row)
        else:
            existing.append(key)
    needs: list[Need] = [(rows_of(store), existing, mode)] if existing else []
    keys, values = _new_keys(txn, store, arbiters, new) if new else ([], [])
    if new:
        needs += [(rows_of(store), keys, NEW_KEY), *starmap(value_lock, values)]
    locker = txn.locker
    locker.settle()
    position = locker.position
    if not locker.lock(needs, waits=len(rows) == 1):
        locker.unlock_from(position)
        return False
    if store.changed_at <= txn.snapshot:
        return True
    changed = [*changed_rows(txn, store, existing, mode, txn.snapshot)]
    taken = _taken_since_snapshot(txn, store, arbiters, keys, values)
    if keys and not taken and (stored := {*store.changed_keys(txn.snapshot, keys)}):
        locker.unlock([(rows_of(store), stored, REPLACED)], position)  # NEW_KEY must not stay on a stored row.
    if not (changed or taken):
        return True
    if not catch_up(txn):
        raise constraints.write_conflict(store, (changed or taken)[0], None)
    if taken or len(rows) > 1 or find_conflict(txn, store, arbiters, rows[0])[0] not in existing:
        locker.unlock_from(position)  # A lock on a row that no longer conflicts could cause a deadlock.
    return False


def _new_keys(
    txn: Transaction, store: StoredTable, arbiters: tuple[str, ...], rows: list[Row]
) -> tuple[list[Key], NewValues]:
    """The free primary keys of rows, and their values under the immediate constraints."""
    keys = [] if store.key_of is None else [*map(store.key_of, rows)]
    if arbiters and store.primary is not None and store.primary.name not in arbiters:
        keys = [key for key, row in zip(keys, txn.get_each(store, keys), strict=True) if row is None]
    values = new_values(store, [(None, None, row) for row in rows]) if store.checked_indexes else []
    return keys, [one for one in values if one[0].name not in txn.deferral.deferred_of(store)]


def _taken_since_snapshot(
    txn: Transaction, store: StoredTable, arbiters: tuple[str, ...], keys: list[Key], values: NewValues
) -> list[Key]:
    """The rows that have got one of the keys or values of the arbiters since the snapshot."""
    taken = []
    if store.primary is not None and (not arbiters or store.primary.name in arbiters):
        taken += store.changed_keys(txn.snapshot, keys)
    for index, listed in values:
        if not arbiters or index.name in arbiters:
            taken += [key for value in listed for key in newer_holders(txn, index, value)]
    return taken
