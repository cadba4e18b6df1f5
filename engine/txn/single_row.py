"""The single-row fast path of :meth:`exdbsql.engine.txn.state.EngineState.publish`.

An autocommit statement that changes one row by key reads and replaces it under the commit lock. It needs no snapshot,
buffer or conflict check. It must still follow the steps in :mod:`exdbsql.engine.mvcc.table` in order, because readers
depend on them.

For commits that need the replicated log, reserved keys and duplicate unique values, the fast path returns None before
changing anything. The caller then uses the general path.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.scan_cache import note_change
from exdbsql.engine.mvcc.versions import Key, Row, longer, wants_thinning
from exdbsql.engine.txn.interruption import finish_publication
from exdbsql.schema.errors import Error
from exdbsql.schema.model.table import REPLICATED

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.index import Index
    from exdbsql.engine.mvcc.table import TableStore
    from exdbsql.engine.txn.state import EngineState
    from exdbsql.engine.txn.transaction import Transaction
    from exdbsql.engine.txn.write_set import TableWrites


Committer = Callable[..., int | None]
"""``commit(key, before, after, holder=None, entry=None)``, to be called under the commit lock.

- `key` of the row; `before`, its newest row, read under the lock; `after`, what it becomes, None to delete. `after` has the
  same key, and has passed all checks but those of uniqueness.
- `holder`: the transaction that made the change, whose snapshot ends with this.
- `entry`: position of the entry of the log that made the change; what is reserved, for the log to decide about, is not in its way.

Gives 1, or None where nothing was done and the general way has to be taken.
"""


def row_committer(database: "EngineState", store: "TableStore", indexes: "tuple[Index, ...]") -> Committer:
    """The function that commits a row of one table; what never changes is looked up once.

    Args:
        database: without a limit of memory.
        store: a table of it with a primary key or hidden row ids, not a DISTRIBUTED one.
        indexes: those of its indexes whose values the change may concern.
    """
    rows, primary, reserved = store.rows, store.primary, store.reserved
    holders, recent = database.snapshots.holders, database.recent
    checked = checked_of(indexes)

    def commit(
        key: Key, before: Row | None, after: Row | None, holder: "Transaction | None" = None, entry: int | None = None
    ) -> int | None:
        if entry is None and (database.in_cluster or reserved.keys or database.pending_reads):
            return None
        if checked and after is not None and not stays_unique(checked, key, after):
            return None
        if holder is not None:
            holders.pop(holder, None)
        number, position = database.head
        if entry is not None:
            position = entry
        version = number + 1
        if recent.entries is not None:
            recent.note(version, [(store, {key: after})])
        chains = store.chains
        chain = chains.get(key)
        redo = database.redo
        is_written = redo is None
        try:
            is_written = is_written or redo.row(store, key, after, position)  # type: ignore[union-attr]
            store.changed_at = version
            if store.scans is None:
                store.changes_from = version
            else:
                note_change(store, version, key, before is None, after)
            chains[key] = (version, before, None, 1) if chain is None else longer(chain, version, before)
            for index in indexes:
                index.replace(key, before, after, version)
            if store.retired:
                for index in store.retired_indexes():
                    index.replace(key, before, after, version)
            if primary is not None and primary.sorted_part is not None:
                primary.replace(key, before, after, version)
            if after is None:
                del rows[key]
            else:
                untrack(after)
                rows[key] = after
            database.head = (version, position)
        except BaseException:
            if is_written:
                finish_publication(database, version, position, [(store, {key: after})], ())
            raise
        if holders:
            _keep_for_snapshots(database, store, key)
        else:  # whoever opens a snapshot from now on sees this version
            if chain is None:
                del chains[key]
            else:
                store.chains = {}
            for index in indexes:
                if index.gone:
                    index.gone = {}
        if database.is_debug:
            store.check()
        return 1

    return commit


def apply_from_log(
    database: "EngineState", position: int, origin_node: int, snapshot_position: int, writes: "TableWrites"
) -> bool:
    """Try to certify and apply a single-row entry under the commit lock, and return whether it committed.

    The rules are those of :mod:`exdbsql.engine.txn.certification`. Aborts and further checks are left to the general
    path.
    """
    store = database.tables_by_id.get(writes.table_id)
    if store is None or store.shape != writes.shape or store.kind is not REPLICATED:
        return False
    rows = writes.rows
    if len(rows) != 1 or database.links or database.memory_limit is not None:
        return False
    key = next(iter(rows))
    after = rows[key]
    mark = store.touched.get(key)
    if mark is not None and mark[0] > snapshot_position:
        return False
    before = store.rows.get(key)
    if before is None and after is None:
        return False
    commit = store.commit_row
    if commit is None:
        commit = store.commit_row = row_committer(database, store, tuple(store.indexes.values()))
    try:
        return commit(key, before, after, None, position) is not None
    finally:  # an interrupted publication is finished
        if database.head[1] == position:
            store.touched[key] = (position, origin_node)
            database.certification.note(position, origin_node, store, (key,))


def commit_transaction(
    database: "EngineState", transaction: "Transaction", store: "TableStore", writes: Mapping[Key, Row | None]
) -> bool:
    """Commit a transaction that has changed one row, where nobody has changed the table since its snapshot; whether
    it was done.
    """
    if len(writes) != 1 or database.memory_limit is not None or database.links or store.distributed is not None:
        return False
    ((key, after),) = writes.items()
    with database.commit_lock:
        if store.dropped or store.changed_at > transaction.snapshot:
            return False
        before = store.rows.get(key)
        if before is None and after is None:
            return False
        commit = store.commit_row
        if commit is None:
            commit = store.commit_row = row_committer(database, store, tuple(store.indexes.values()))
        return commit(key, before, after, transaction) is not None


def _keep_for_snapshots(database: "EngineState", store: "TableStore", key: Key) -> None:
    store.credit += 1
    database.unpruned[store] = None
    if wants_thinning(store.chains[key]):
        store.deep.append(key)
        store.thin(database.snapshots.all_open)
    database.prune_locked()


def checked_of(indexes: "Iterable[Index]") -> "tuple[Index, ...]":
    """The indexes that a row may be refused by: the unique ones, and those with expressions, which may fail."""
    return tuple(index for index in indexes if index.unique or index.is_computed)


def stays_unique(checked: "tuple[Index, ...]", key: Key, after: Row) -> bool:
    """Whether no other row has one of the unique values, though `key` itself may have them, and no expression fails."""
    for index in checked:
        if index.is_computed:
            try:
                index.verify(after)
            except Error:  # the general way raises it again
                return False
            if not index.unique:
                continue
        value = index.value_of(after)
        bucket = index.buckets.get(value)
        if bucket is not None and bucket != key and not index.is_null(value):
            return False
    return True
