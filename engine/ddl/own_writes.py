"""Carries a transaction's writes over to the private table that its DDL makes. Spilled writes stay on disk."""

from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, Any

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.derived_rows import without_keys
from exdbsql.engine.mvcc.base.keys import same
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.altered_table import AlteredTable
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.altering.rebuilds import (
    RowChange,
    clash_in_build,
    duplicate_key,
    key_change,
    moved_writes,
    rekeyed,
)
from exdbsql.engine.txn.certifying.moved_rows import committed_key
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.schema.threads.preemption import give_way

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


def move_writes(
    transaction: Transaction,
    old: StoredTable,
    private: StoredTable,
    change: RowChange | None,
    unchecked: Container[str],
) -> None:
    """Repeat the writes to `old` in a private table with the same keys, and apply `check_indexes`."""
    former = transaction.by_table.get(old) or Overlay(old)
    own, moved = former.writes, _new_overlay(transaction, private, former.is_spilled)
    moved.size = former.size
    if change is None and isinstance(own, SpilledWrites) and own.has_form_of(private):
        moved.writes = own.copy()
    else:
        for batch in batches_of(own):
            moved.put_many(dict(moved_writes(old, private, batch, change)))
            give_way()
    _copy_origins(transaction, old, private)
    check_indexes(moved, transaction.snapshot, unchecked)


def rewrite_rows(
    transaction: Transaction,
    previous: AlteredTable,
    own: Writes,
    private: StoredTable,
    change: RowChange,
    keeps_deletions: bool,
    is_large: bool,
    deferred: Container[str],
) -> None:
    """Write the rows of `previous` and `own`, converted, to an empty private table.

    With `keeps_deletions`, each old key that gets no row is written as a deletion.

    Raises:
        IntegrityError, DataError: a row does not fit.
    """
    moved = _new_overlay(transaction, private, is_large or isinstance(own, SpilledWrites))
    done, total, job = 0, len(previous.rows()) + len(own), transaction.own_builds().job
    old_keys: dict[Key, Key] = {}
    for seen in _seen_batches(previous, own):
        job.report(f"rewriting table {private.name}", done, total)
        present = {key: row for key, row in seen.items() if row is not None}
        rows = rekeyed(previous.store, private, present, change)
        writes: dict[Key, Any] = rows
        if keeps_deletions:
            writes = {**moved_writes(previous.store, private, dict.fromkeys(seen), None), **rows}
            if not (moved.is_spilled or key_change(previous.store, private)):  # USING may compute other keys.
                old_keys.update({new: old for new, old in zip(rows, present, strict=True) if not same(new, old)})
        for key, earlier in moved.previous(writes).items():
            if earlier is not None and writes.pop(key) is not None:
                raise duplicate_key(private, key)
        moved.put_many(writes)
        done += len(seen)
        job.pause()
    if keeps_deletions:
        _copy_origins(transaction, previous.store, private)
        if old_keys:
            origins = transaction.origins.get(private, {})
            transaction.replace_origins(private, {new: origins.get(old, old) for new, old in old_keys.items()})
    check_indexes(moved, transaction.snapshot, deferred)


def _copy_origins(transaction: Transaction, old: StoredTable, private: StoredTable) -> None:
    """`old` keeps its origins, because a savepoint may return to it."""
    if (origins := transaction.origins.get(old)) and private.key_of is not None:
        if (convert := key_change(old, private)) is not None:
            origins = {
                convert(key): one if committed_key(one) is None else convert(one) for key, one in origins.items()
            }
        transaction.origins = {**transaction.origins, private: dict(origins)}


def check_indexes(overlay: Overlay, snapshot: int, unchecked: Container[str]) -> None:
    """Raise the error of an index build, if own rows do not fit a secondary index that is not among `unchecked`."""
    for index in overlay.store.checked_indexes:
        if index.name not in unchecked:
            constraints.check_index(overlay, index, snapshot, clash_in_build)


def change_counts(transaction: Transaction) -> dict[StoredTable, int]:
    """Return the present value for `PrivateCatalog.rewrites`."""
    return {store: writes.changes for store, writes in changes_of(transaction) if isinstance(writes, SpilledWrites)}


def has_client_writes(transaction: Transaction, catalog: PrivateCatalog) -> bool:
    """Whether a transaction may have writes that a repetition of its DDL would not make."""
    return any(
        not isinstance(writes, SpilledWrites) or writes.changes != catalog.rewrites.get(store)
        for store, writes in changes_of(transaction)
    )


def _seen_batches(table: AlteredTable, own: Writes) -> Iterator[Writes]:
    committed = (rekeyed(table.origin, table.store, batch, None) for batch in batches_of(table.rows()))
    if isinstance(table.rows(), dict) and isinstance(own, dict):  # An updated row keeps its place in scans.
        yield {**next(committed), **own}
    else:
        yield from (without_keys(batch, own) for batch in committed)
        yield from batches_of(own)


def _new_overlay(transaction: Transaction, private: StoredTable, is_spilled: bool) -> Overlay:
    overlay = transaction.by_table[private] = Overlay(private)
    if is_spilled:
        spill_table(transaction, private)
    return overlay
