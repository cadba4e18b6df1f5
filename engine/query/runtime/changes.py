"""Runtime support for DML: ON CONFLICT, and target rows that a join produces more than once."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.exclusions import seen_conflict
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.base.lock_modes import PROBE
from exdbsql.schema.errors import ProgrammingError


def first_of_each(pairs: Iterable[tuple[Any, Any]]) -> list[tuple[Any, Any]]:
    """The first (key, row) for each key."""
    seen: dict[Any, Any] = {}
    for key, row in pairs:
        seen.setdefault(key, row)
    return list(seen.items())


def first_items(items: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Any, ...]]:
    """The first of the items that begin with the same key, on demand."""
    seen = set()
    for item in items:
        if item[0] not in seen:
            seen.add(item[0])
            yield item


def merge_actions(actions: Iterable[tuple[str, Any, Any] | None]) -> list[tuple[str, Any, Any]]:
    """The actions of MERGE that do something. Raises 21000 where two concern the same row."""
    found = [action for action in actions if action is not None]
    seen: set[Any] = set()
    for kind, key, _ in found:
        if kind != "insert":
            if key in seen:
                raise ProgrammingError(
                    "MERGE command cannot affect row a second time",
                    sqlstate=sqlstate.CARDINALITY_VIOLATION,
                    hint="ensure that not more than one source row matches any one target row",
                )
            seen.add(key)
    return found


def apply_merge(txn: Transaction, store: TableStore, actions: Iterable[tuple[str, Any, Any]]) -> None:
    """Write what MERGE decided."""
    for kind, key, row in actions:
        if kind == "insert":
            txn.insert(store, row)
        elif kind == "update":
            txn.update(store, key, row)
        else:
            txn.delete(store, key)


def note_arbiters(txn: Transaction, store: TableStore, arbiters: tuple[str, ...]) -> None:
    """Record the keys that ON CONFLICT consults. A concurrent insert of the value is then a retryable conflict."""
    if (store.name, arbiters) not in txn.arbiters:
        txn.arbiters |= {(store.name, arbiters)}


def find_conflict(
    txn: Transaction, store: TableStore, arbiters: tuple[str, ...], row: tuple[Any, ...]
) -> tuple[Any, tuple[Any, ...]] | None:
    """The (key, row) that the transaction sees and `row` conflicts with on one of the keys (none given: on any)."""
    note_arbiters(txn, store, arbiters)
    primary = store.definition.primary_key
    if primary is not None and (not arbiters or primary.name in arbiters):
        assert store.key_of is not None
        key = store.key_of(row)
        found = txn.get(store, key)
        if found is not None:
            return key, found
    for index in store.indexes.values():
        if not index.unique or (arbiters and index.name not in arbiters):
            continue
        value = index.verify(row)
        if index.is_null(value):
            continue
        for item in txn.seek_items(index, value):
            return item
    for index in store.exclusions:
        if not arbiters or index.name in arbiters:
            other = seen_conflict(index, txn.by_table.get(store), index.verify(row), None, txn.snapshot)
            if other is not None and (found := txn.get(store, other[1])) is not None:
                return other[1], found
    return None


def lock_conflicting(txn: Transaction, store: TableStore, key: Any, mode: int) -> None:
    """With waiting locks, lock the row that ON CONFLICT has found, even if the statement leaves it unchanged."""
    if txn.needs is not None:
        txn.needs.add(store, (key,), mode)


def locked_conflict(
    txn: Transaction, store: TableStore, arbiters: tuple[str, ...], row: tuple[Any, ...], touched: set[Any], mode: int
) -> tuple[Any, tuple[Any, ...]] | None:
    """Find and lock the conflicting row. For DO UPDATE, it must not be among those that the statement has `touched`."""
    conflict = find_conflict(txn, store, arbiters, row)
    if conflict is not None:
        if mode != PROBE and conflict[0] in touched:
            raise ProgrammingError(
                "ON CONFLICT DO UPDATE command cannot affect row a second time",
                sqlstate=sqlstate.CARDINALITY_VIOLATION,
                hint="two of the rows to insert have the same key",
            )
        lock_conflicting(txn, store, conflict[0], mode)
    return conflict


def insert_or_skip(
    txn: Transaction, store: TableStore, arbiters: tuple[str, ...], rows: Sequence[tuple[Any, ...]]
) -> list[tuple[Any, ...]]:
    """Insert the rows that conflict with none; gives those."""
    inserted = []
    for row in rows:
        conflict = find_conflict(txn, store, arbiters, row)
        if conflict is None:
            txn.insert(store, row)
            inserted.append(row)
        else:
            lock_conflicting(txn, store, conflict[0], PROBE)
    return inserted


def insert_or_update(
    txn: Transaction,
    store: TableStore,
    arbiters: tuple[str, ...],
    rows: Sequence[tuple[Any, ...]],
    merged: Callable[[tuple[Any, ...], tuple[Any, ...]], tuple[Any, ...] | None],
    mode: int,
) -> list[tuple[str, Any, Any]]:
    """Insert each row, or replace the one it conflicts with by what `merged` makes of both (None: leave it).

    Returns what was written, as actions for `apply_merge`.
    """
    written: list[tuple[str, Any, Any]] = []
    touched: set[Any] = set()
    for row in rows:
        conflict = locked_conflict(txn, store, arbiters, row, touched, mode)
        if conflict is None:
            touched.add(txn.insert(store, row))
            written.append(("insert", None, row))
            continue
        key, old = conflict
        new = merged(old, row)
        if new is not None:
            txn.update(store, key, new)
            touched.add(key)
            written.append(("update", key, new))
    return written


NAMES: Final[dict[str, object]] = {
    f.__name__: f
    for f in (
        note_arbiters,
        find_conflict,
        lock_conflicting,
        locked_conflict,
        first_of_each,
        first_items,
        insert_or_skip,
        insert_or_update,
        merge_actions,
        apply_merge,
    )
}
