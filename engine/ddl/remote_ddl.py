"""Carries an open READ COMMITTED transaction across another node's DDL on the node-local tables that it has written.

No lock can make that DDL wait, because this node may have been offline when it committed. Its outcome depends on no row.
The transaction's earlier statements therefore count as preceding it, and their writes are converted like committed rows.

DDL of this node is excluded, because its transaction may have copied this node's rows.
"""

from functools import partial

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.tables.identity import Replacement
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import RowChange, key_change, moved_writes, takes_writes
from exdbsql.engine.txn.commits import check_first_committer
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.types.codec import pack


def must_follow(txn: Transaction) -> bool:
    """Whether remote DDL has altered a table that the transaction has written, and `follow_remote_ddl` can help."""
    database = txn._database
    return (
        database.ddl_versions.has_only_remote_ddl(txn.snapshot)
        and txn.isolation == READ_COMMITTED
        and database.in_cluster
        and not (txn.catalog or txn.emptied or txn.waivers or (txn.stream_events and txn.stream_events.tables))
        and any(_is_altered(one.store, txn.snapshot) for one in txn.overlays)
    )


def follow_remote_ddl(txn: Transaction) -> None:
    """Take a new snapshot and convert the writes. No statement or cursor of the transaction may be running.

    Raises:
        ConflictError: as `Transaction.refresh`. The transaction is unchanged then.
    """
    if txn.takes_locks:
        txn.locker.settle()
    with txn._database.commit_lock:
        may_follow, replaced = must_follow(txn), []
        for overlay in txn.overlays:
            is_followed = may_follow and overlay.store.kind is not REPLICATED
            if is_followed and _steps(overlay.store):
                _check_unchanged(txn, overlay)
                replaced.append(overlay.store)
            else:
                txn.check_writes(overlay, allows_rename=is_followed)
        for store in replaced:
            for step in _steps(store):
                _move(txn, step.old, step.new, step.change)
        txn.move_snapshot()


def _is_altered(store: StoredTable, snapshot: int) -> bool:
    """Whether DDL has replaced a node-local table, or has renamed it or given it a trigger."""
    if store.kind is REPLICATED:
        return False
    return bool(_steps(store)) if store.is_obsolete else snapshot < store.writable_from


def _steps(store: StoredTable) -> tuple[Replacement, ...]:
    """The replacements up to the current version, or none unless the writes to `store` can follow them all."""
    steps = store.identity.steps_from(store)
    return steps if all(takes_writes(step.old, step.new) for step in steps) else ()


def _check_unchanged(txn: Transaction, overlay: Overlay) -> None:
    """The replacements lack the row versions since the snapshot, so the rows themselves are compared."""
    store, steps = overlay.store, _steps(overlay.store)
    newest = steps[-1].new
    if newest.is_obsolete or any(
        one.new in txn.by_table or (store in txn.origins and key_change(one.old, one.new)) for one in steps
    ):
        raise constraints.missing_table_conflict(store.name)
    txn.check_stale_keys(store)
    if store.is_frozen_at(version := txn.snapshot):  # A released snapshot may have lost its generation.
        check_first_committer(store, overlay.writes, version)
        version = store.changed_at
    for batch in batches_of(overlay.writes):
        seen = dict(zip(batch, store.get_many(batch, version), strict=True))
        for step in steps:
            seen = dict(moved_writes(step.old, step.new, seen, step.change))
        for (key, row), now in zip(seen.items(), newest.get_many(seen), strict=True):
            if row is not now and pack(row) != pack(now):
                raise constraints.write_conflict(newest, key, None)


def _move(txn: Transaction, old: StoredTable, new: StoredTable, change: RowChange | None) -> None:
    convert = partial(moved_writes, old, new, change=change)
    former, moved = txn.by_table[old], Overlay(new)
    moved.writes = convert(former.writes)  # type: ignore[assignment]  # the class of the writes stays
    moved.size, moved.measured = former.size, former.measured
    if txn.journal is not None:
        txn.journal.moved = {**txn.journal.moved, former: (moved, convert)}
    txn.by_table[new] = moved
    del txn.by_table[old]
    if old in txn.origins:
        txn.origins = {**txn.origins, new: txn.origins[old]}
