"""Derives locks from changed rows.

| Change | Lock |
|---|---|
| An update that keeps all unique columns | UPDATED on the row |
| An insert, a deletion or another update | REPLACED on the row |
| A new unique value | EXCLUSIVE on the value |
| A new value under an exclusion constraint | EXCLUSIVE on the value, and so on all that conflict with it |
| A new reference | KEY_SHARE on the referenced row |
| A unique value that a row has already, or a value that a row excludes | PROBE on that row |
| A row that still references a removed value | KEY_SHARE on that row |
"""

from collections.abc import Iterable, Iterator
from typing import Any

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.row_locker import Need, Space
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import is_enforced
from exdbsql.schema.isolation.lock_modes import EXCLUSION, EXCLUSIVE, KEY_SHARE, PROBE, REPLACED, UPDATED
from exdbsql.schema.threads.preemption import give_way, preempted

RowChange = tuple[Key, Row | None, Row | None]
"""A key with its committed row and its new row."""

NewValues = list[tuple[Index, list[Any]]]


def rows_of(store: StoredTable) -> Space:
    """The lock space of a table's rows."""
    return ("row", store.definition.id)


def key_columns(store: StoredTable) -> list[int]:
    """The positions of the columns that a foreign key could reference."""
    columns = set() if store.primary is None else set(store.primary.positions)
    for index in store.unique_indexes:
        if not index.is_computed:
            columns.update(index.positions)
    return sorted(columns)


def row_changes(txn: Transaction, store: StoredTable) -> Iterator[list[RowChange]]:
    """Yield the transaction's changes of a table: all at once, or in batches if they are spilled."""
    for writes in batches_of(txn.by_table[store].writes) if store in txn.by_table else ():
        if preempted:
            give_way()
        yield list(zip(writes, store.get_many(writes, txn.snapshot), writes.values(), strict=True))


def _replaced_keys(store: StoredTable, changes: list[RowChange]) -> list[Key]:
    """The committed rows that are deleted, or in which a unique column changes."""
    columns = key_columns(store)
    return [
        key
        for key, old, row in changes
        if not preempted or give_way()
        if old is not None and (row is None or any(old[at] is not row[at] and old[at] != row[at] for at in columns))
    ]


def new_values(store: StoredTable, changes: list[RowChange]) -> NewValues:
    """For each unique index and exclusion constraint, the values that the rows did not have before."""
    found: NewValues = []
    for index in (*store.unique_indexes, *store.exclusions):
        read = index.value_of
        values = [read(row) for _, old, row in changes if row is not None and (old is None or read(old) != read(row))]
        if values := [value for value in values if not index.is_null(value)]:
            found.append((index, values))
    return found


def value_lock(index: Index, values: list[Any]) -> Need:
    """The lock of new values. The space of an exclusion constraint names the types of its keys, which are compared."""
    store = index.store
    if not isinstance(index, ExclusionIndex):
        return ("unique", store.definition.id), [(index.name, value) for value in values], EXCLUSIVE
    parts = tuple(part.expression or part.name for part in index.definition)
    return (
        (EXCLUSION, store.definition.id, index.exclusion.operators, index.name, store.shape, parts),
        values,
        EXCLUSIVE,
    )


def holders(index: Index, value: Any) -> Iterable[tuple[Any, Key]]:
    """The values and keys of the newest rows that exclude a value."""
    if isinstance(index, ExclusionIndex):
        return index.conflicting(value)
    return [(value, key) for key in index.store.lookup(index, (value,))]


def commit_needs(txn: Transaction, store: StoredTable) -> Iterator[Need]:
    """The locks that the statements of an optimistic transaction would have taken for a table."""
    locks_new = not (txn.is_bulk and txn.by_table[store].is_spilled)
    for changes in row_changes(txn, store):
        if txn.is_shared(store):
            replaced = dict.fromkeys(_replaced_keys(store, changes))
            if store.key_of is not None and locks_new:  # No other transaction knows a new row ID.
                replaced.update({key: None for key, old, _ in changes if old is None})
            yield rows_of(store), [key for key, old, _ in changes if old and key not in replaced], UPDATED
            yield rows_of(store), replaced, REPLACED
            if locks_new:
                yield from (value_lock(*values) for values in new_values(store, changes))
        yield from _reference_needs(txn, store, changes, only_deferred=False)


def deferred_needs(txn: Transaction, store: StoredTable) -> Iterator[Need]:
    """The locks of a table's checks that were deferred until now."""
    deferred, own = txn.deferral.deferred_of(store), txn.by_table[store].writes
    for changes in row_changes(txn, store):
        for index, values in new_values(store, changes) if deferred and txn.is_shared(store) else ():
            if index.name in deferred:
                yield value_lock(index, values)
                others = [key for one in values for _, key in holders(index, one) if key not in own]
                yield rows_of(store), others, PROBE
        yield from _reference_needs(txn, store, changes, only_deferred=True)


def _reference_needs(
    txn: Transaction, store: StoredTable, changes: list[RowChange], *, only_deferred: bool
) -> Iterator[Need]:
    if not is_enforced(txn, store):
        return
    links, is_deferred = txn.links, txn.deferral.is_deferred
    for reference in links.outgoing.get(store, ()):
        if (is_deferred(reference.key) or not only_deferred) and txn.is_shared(reference.parent):
            read = reference.child_value
            new = {read(row): None for _, old, row in changes if row and (old is None or read(old) != read(row))}
            for one, some in reference.by_leaf(new):
                keys = [one.parent_key_seen(txn, value) for value in some if not one.is_null(value)]
                if only_deferred and None in keys:  # Under a loan, no grant has brought this node up to date.
                    txn.locker.reach_server(rows_of(one.parent))
                yield rows_of(one.parent), [key for key in keys if key is not None], KEY_SHARE
    for reference in links.incoming.get(store, ()):
        if is_deferred(reference.key) and txn.is_shared(reference.child):
            read = reference.parent_value
            values = (read(old) for _, old, row in changes if old and (row is None or read(old) != read(row)))
            if gone := {value: None for value in values if not reference.is_null(value)}:
                yield rows_of(reference.child), [key for _, key, _ in reference.children_seen(txn, gone)], KEY_SHARE
