"""Checks foreign keys against the transaction's view, and takes the locks that keep them valid.

The commit checks deferred keys and the changes of concurrent transactions
(:mod:`exdbsql.engine.txn.integrity.foreign_key_checks`).

As in PostgreSQL, a deferrable key with NO ACTION ignores a row of the snapshot that has since stopped violating it.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import filterfalse

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import check_first_committer
from exdbsql.engine.txn.deferral import named_constraints
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import left_behind, orphaned_values
from exdbsql.engine.txn.integrity.foreign_keys import Reference, Value
from exdbsql.engine.txn.large.backlog import Backlog, gathered
from exdbsql.engine.txn.lock_needs import row_changes, rows_of
from exdbsql.engine.txn.reading.table_scan import reads_disk
from exdbsql.engine.txn.row_locks import catch_up, changed_rows, lock_rows
from exdbsql.engine.txn.serializable import SerializableTransaction, check_reads
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import is_enforced, waive, waivers_of
from exdbsql.engine.txn.writes.rows import Changed, newest_snapshot
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.isolation.lock_modes import KEY_SHARE, ROW_SHARE_LOCK
from exdbsql.schema.model.objects.table import UniqueKey
from exdbsql.schema.model.partitioning.partition_tree import all_copies
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

Gone = dict[Value, Row | None]
"""Each referenced value that a change has removed, with the new version of its row, or None after a deletion."""

Child = tuple[Value, Key, Row]


def lock_table(txn: Transaction, store: StoredTable, mode: int, is_deferred: bool = False) -> None:
    """Lock the other table of a foreign key, because a row needs it.

    If the check is deferred, or the statement has the lock provisionally, this only adds to `needed_tables`.
    """
    table, needed = store.definition.id, txn.needed_tables
    if (lock := txn.given_values.lock_table) is not None and not is_deferred:
        lock(store, mode, (table,))
    elif (needed is None or table not in needed) and txn.takes_locks and txn.is_shared(store):
        needed = txn.needed_tables = needed or set()
        needed.add(table)
        if txn.journal is not None:
            txn.journal.append((needed.discard, table))


def check_references(txn: Transaction, store: StoredTable, changed: Changed) -> None:
    """Check and lock the references that written rows did not have before."""
    for reference in txn.links.outgoing.get(store, ()) if changed else ():
        read, own = reference.child_value, txn.by_table[store].writes
        writes = own if isinstance(own, dict) else own.prefetched(changed)
        is_deferred = reference.key.deferrable and txn.deferral.is_deferred(reference.key)
        if not is_enforced(txn, store):
            unchecked = map(read, filter(None, map(writes.get, changed)))
            waive(txn, reference, _without_parent(txn, reference, unchecked) if txn.is_bulk else unchecked)
        elif not is_deferred or (txn.takes_locks and reference.parent.definition.id not in (txn.needed_tables or ())):
            values: dict[Value, None] = {}
            for key, old in changed.items():
                if (row := writes[key]) is not None and (old is None or read(old) != read(row)):
                    values[read(row)] = None
            for value in values if txn.takes_locks else ():
                if not reference.is_null(value):
                    lock_table(txn, reference.parent, ROW_SHARE_LOCK, is_deferred)
                    break
                txn.has_spare_locks = True
            for one, some in reference.by_leaf(values) if values and not is_deferred else ():
                _check_values(txn, one, some, txn.takes_locks)


def waive_orphans(txn: Transaction, store: StoredTable, rows: Sequence[Row]) -> None:
    """Let copied rows keep the missing parents of their originals."""
    for reference in txn.links.outgoing.get(store, ()):
        waive(txn, reference, _without_parent(txn, reference, map(reference.child_value, rows)))


def _without_parent(txn: Transaction, reference: Reference, values: Iterable[Value]) -> list[Value]:
    """Only these values need a waiver, which stays in memory."""
    distinct = filterfalse(reference.is_null, dict.fromkeys(values))
    return [value for value in distinct if reference.parent_key_seen(txn, value) is None]


def check_parents(txn: Transaction, reference: Reference, rows: Iterable[Row]) -> None:
    """Raise 23503 if a row references a missing value. It takes no lock."""
    _check_values(txn, reference, dict.fromkeys(map(reference.child_value, rows)), False)


def _check_values(txn: Transaction, reference: Reference, values: Iterable[Value], locks: bool) -> None:
    found: dict[Key, Value] = {}
    for value in values:
        if preempted:
            give_way()
        if reference.is_null(value):
            reference.check_match(value)
        elif (key := reference.parent_key_seen(txn, value)) is not None:
            found[key] = value
        elif locks and txn.isolation == READ_COMMITTED:
            txn.locker.reach_server(rows_of(reference.parent))  # The row may be newer than this node's state.
            _lock_newest_parent(txn, reference, value)
        else:
            raise reference.missing_parent(value)
    if locks and found and txn.is_shared(reference.parent):
        needs = [(rows_of(reference.parent), found, KEY_SHARE)]
        txn.locker.lock_soon(needs, partial(_verify_parents, txn, reference, found))


def _verify_parents(txn: Transaction, reference: Reference, found: dict[Key, Value]) -> None:
    if reference.parent.changed_at > txn.snapshot:
        for key in changed_rows(txn, reference.parent, found, KEY_SHARE, txn.snapshot):
            if txn.isolation != READ_COMMITTED:
                raise constraints.write_conflict(reference.parent, key, None)
            _lock_newest_parent(txn, reference, found[key])


def _lock_newest_parent(txn: Transaction, reference: Reference, value: Value) -> None:
    """Lock the committed row that has a referenced value now, or raise 23503."""
    own = txn.by_table[reference.parent].writes if reference.parent in txn.by_table else ()
    locked = None
    while (keys := [key for key in reference.parent_keys(value) if key not in own]) != locked:
        if not keys:
            raise reference.missing_parent(value)
        txn.locker.lock([(rows_of(reference.parent), keys, KEY_SHARE)])
        locked = keys


def locked_children(txn: Transaction, reference: Reference, gone: Gone, mode: int) -> list[Child] | Backlog:
    """The rows that reference removed values. The lock on the referenced rows keeps others from adding more."""
    store = reference.child
    if txn.takes_locks:
        txn.locker.settle()
    if txn.takes_locks and store.changed_at > txn.snapshot and not catch_up(txn):
        _refuse_new_children(txn, reference, gone)
    while True:
        found, has_changed = reference.children_seen(txn, gone), False
        children = gathered(txn, found) if type(found) is not list and reads_disk(txn, store) else [*found]
        if txn.takes_locks and children:
            for _, some in ((None, children),) if isinstance(children, list) else children.drain():
                has_changed |= bool(lock_rows(txn, store, [key for _, key, _ in some], mode, txn.snapshot))
        if not (has_changed and catch_up(txn)):
            return children


def _refuse_new_children(txn: Transaction, reference: Reference, gone: Gone) -> None:
    """Raise an error if a row that is newer than the snapshot references a removed value."""
    store, database = reference.child, txn._database
    with ExitStack() as stack:
        with database.commit_lock:  # A snapshot does not show a table of uncommitted DDL.
            is_visible = txn.catalog is None and database.tables_by_id.get(store.definition.id) is store
            newest = () if is_visible else reference.newest_children(gone)
        if is_visible:
            stack.callback((reader := database.begin(read_only=True)).end)
            newest = (child[:2] for child in reference.children_seen(reader, gone))
        for value, key in yielding(newest):
            if store.changed_since(key, txn.snapshot):
                raise left_behind(reference, value, deleted=gone[value] is None)


def check_children(txn: Transaction, reference: Reference, gone: Gone) -> None:
    """Raise 23503 if a row references a removed value that no other row has taken over."""
    if missing := {value: new for value, new in gone.items() if reference.parent_key_seen(txn, value) is None}:
        if reference.key.deferrable and txn.isolation != READ_COMMITTED:
            _refuse_remaining_children(txn, reference, missing)
        else:
            for value, _, _ in locked_children(txn, reference, missing, KEY_SHARE):
                raise reference.remaining_child(value)


def _refuse_remaining_children(txn: Transaction, reference: Reference, gone: Gone) -> None:
    """Like `check_children`, but ignore the rows that others have deleted or given another reference."""
    store, read = reference.child, reference.child_value
    own = txn.by_table[store].writes if store in txn.by_table else ()

    def remains(key: Key, row: Row) -> bool:
        if key in own or not store.changed_since(key, txn.snapshot):
            return True
        return (newest := store.newest(key)) is not None and read(newest) == read(row)

    if txn.takes_locks:
        txn.locker.settle()
    for value, key, row in yielding(reference.children_seen(txn, gone)):
        if txn.takes_locks and remains(key, row):
            lock_rows(txn, store, [key], KEY_SHARE, NEWEST)  # With NEWEST, a change of the row is no conflict.
        if remains(key, row):
            raise reference.remaining_child(value)
    if txn.takes_locks and store.changed_at > txn.snapshot:
        _refuse_new_children(txn, reference, gone)


def _referencing_rows(txn: Transaction, reference: Reference) -> Iterator[Iterable[Row]]:
    """Yield batches of the written rows that have a new reference."""
    read = reference.child_value
    for changes in row_changes(txn, reference.child):
        yield (row for _, old, row in changes if row and (old is None or read(old) != read(row)))


def verify_deferred_parents(txn: Transaction, references: Iterable[Reference]) -> None:
    """Above READ COMMITTED, raise 40001 if others have deleted a referenced row or changed its keys.

    The caller has taken the locks of the deferred checks.
    """
    for reference in references if txn.isolation != READ_COMMITTED else ():
        has_changed = any(one.changed_at > txn.snapshot and txn.is_shared(one) for one in reference.parent_stores)
        if has_changed and txn.deferral.is_deferred(reference.key) and is_enforced(txn, reference.child):
            for rows in _referencing_rows(txn, reference):
                values = filterfalse(reference.is_null, dict.fromkeys(map(reference.child_value, rows)))
                for one, some in reference.by_leaf(values):
                    found = {key: value for value in some if (key := one.parent_key_seen(txn, value)) is not None}
                    _verify_parents(txn, one, found)


def check_all(txn: Transaction, references: Iterable[Reference]) -> None:
    """Check foreign keys for all rows that the transaction has written; 23503."""
    waivers = waivers_of(txn)
    for reference in references:
        waived, read = waivers.get(reference.name, ()), reference.child_value
        for rows in _referencing_rows(txn, reference):
            check_parents(txn, reference, (row for row in rows if read(row) not in waived))
        for store in filter(txn.by_table.__contains__, reference.parent_stores):
            one = reference if store is reference.parent else reference.to_leaf(store)
            for gone in _replaced_values(txn, one):
                check_children(txn, one, gone)
            if (former := _references_before_copy(txn, store)) is not None:
                check_new_orphans(txn, reference, former)


def _replaced_values(txn: Transaction, reference: Reference) -> Iterator[Gone]:
    """Yield batches of the referenced values whose rows the transaction has written, except the waived ones."""
    waived = waivers_of(txn).get(reference.name, ())
    for changes in row_changes(txn, reference.parent):
        gone = {reference.parent_value(old): row for _, old, row in changes if old}
        yield {value: row for value, row in gone.items() if not (reference.is_null(value) or value in waived)}


def check_unchanged_children(txn: Transaction, reference: Reference) -> None:
    """Raise 23503 if a row that no other transaction has changed references a removed value. This takes no locks."""
    if reference.child.is_obsolete or not reference.child.is_committed:
        return  # After DDL, the table does not tell what others have changed. The commit's later checks decide.
    for gone in _replaced_values(txn, reference):
        missing = {value: new for value, new in gone.items() if reference.parent_key_seen(txn, value) is None}
        for value, key, _ in yielding(reference.children_seen(txn, missing)) if missing else ():
            if not reference.child.changed_since(key, txn.snapshot):
                raise reference.remaining_child(value)


def _references_before_copy(txn: Transaction, store: StoredTable) -> Sequence[Reference] | None:
    """If DDL has copied a table, the foreign keys to its original. The copy lacks the rows that were replaced before."""
    table_id = store.definition.id
    if store.definition.is_temporary:
        if (before := txn.temporary_before) is not None and (origin := before.own.get(table_id, store)) is not store:
            return before.links.incoming.get(origin, ())
    elif txn.catalog is not None and (altered := txn.catalog.altered.get(table_id)) and altered.unbuilt is None:
        return txn._database.links.incoming.get(altered.origin, ())
    return None


def check_new_orphans(txn: Transaction, reference: Reference, former: Iterable[Reference]) -> None:
    """Raise 23503 if the transaction has left a row without its parent. `former` has the foreign keys before its DDL."""
    child_id = reference.child.definition.id
    if not reference.key.is_valid and child_id in txn.deferral.unvalidated:
        return
    values = filterfalse(reference.is_null, map(reference.child_value, yielding(txn.scan_in_batches(reference.child))))
    missing = {value for value in values if reference.parent_key_seen(txn, value) is None}
    missing.difference_update(waivers_of(txn).get(reference.name, ()))
    earlier = [one for one in former if missing and one.child.definition.id == child_id]
    for one in earlier:
        missing -= orphaned_values(one, one.child.rows_at())
    # DDL may have converted the value of an earlier orphan, and another transaction may have deleted the children.
    if missing and (not reference.key.is_valid or reference.child.is_committed):
        stored = (one.child_value(row) for one in earlier for row in yielding(one.child.rows_at().values()))
        missing.intersection_update(stored)
    if missing:
        raise reference.remaining_child(missing.pop())


def set_constraints(txn: Transaction, names: Sequence[str] | None, *, deferred: bool) -> None:
    """SET CONSTRAINTS, for the named constraints or for all. A constraint that becomes immediate is checked now.

    Raises:
        ProgrammingError: 42704, there is no such constraint; 42809, it cannot be deferred.
        IntegrityError: 23503, 23505, 23P01.
        ConflictError: another transaction has changed a referenced row, or caused a violation that a retry may avoid.
    """
    references, keys = named_constraints(txn.definitions, names, deferred=deferred)
    if names and (copies := _copies_in_partitions(txn, references, keys)):
        names = [*dict.fromkeys((*names, *copies))]
        references, keys = named_constraints(txn.definitions, names, deferred=deferred)
    if not deferred:
        if txn.takes_locks:
            verify_deferred_parents(txn, references)
        check_all(txn, [one for one in references if txn.deferral.is_deferred(one.key)])
        for store, key in keys:
            if preempted:
                give_way()
            if store in txn.by_table and txn.deferral.is_deferred(key):
                _check_key(txn, store, key)
    txn.deferral = txn.deferral.after(names, deferred=deferred)


def _check_key(txn: Transaction, store: StoredTable, key: UniqueKey) -> None:
    """Check a deferred key against the newest rows. As in the commit, a conflict precedes a violation."""
    overlay = txn.by_table[store]
    with newest_snapshot(txn, store) as snapshot:
        try:
            constraints.check_index(overlay, store.indexes[key.name], snapshot)
        except IntegrityError:
            if snapshot != txn.snapshot:
                with txn._database.commit_lock:
                    check_first_committer(store, overlay.writes, txn.snapshot)
                    if isinstance(txn, SerializableTransaction):
                        check_reads(txn._database, txn)
            raise


def _copies_in_partitions(
    txn: Transaction, references: list[Reference], keys: list[tuple[StoredTable, UniqueKey]]
) -> list[str]:
    originals = [(one.child.definition, one.key.name, "foreign key") for one in references]
    originals += [(store.definition, key.name, "index") for store, key in keys]
    return [name for original in originals for _, name in all_copies(txn.dictionary, *original)]
