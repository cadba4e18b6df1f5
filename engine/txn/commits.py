"""Commit-time validation and prepared commits.

Validation runs under the commit lock. The first committer wins: a key changed after the transaction's snapshot is a
conflict. Unique values are checked again, because rows outside the snapshot may have taken them.

A commit that uses the replicated log is prepared first. Preparation validates it and reserves its keys in LOCAL and
DISTRIBUTED tables. Certification cannot see those rows, so they must not change before the outcome arrives (R1).
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import field

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.overlay import changed_among
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import RowChange, key_change, moved_writes
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.certifying.index_keys import CostlyKeys
from exdbsql.engine.txn.certifying.moved_rows import committed_key, with_origins
from exdbsql.engine.txn.certifying.serialized_read_set import SerializedReads, serialize_reads
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import reference_violation, relied_on
from exdbsql.engine.txn.integrity.foreign_keys import NO_WAIVERS, ForeignKeyGraph, Waivers
from exdbsql.engine.txn.integrity.table_code import SchemaCode
from exdbsql.engine.txn.reading.read_set import ReadSet, TableReads
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import refuse_distributed_orphans, waivers_of
from exdbsql.schema.isolation.isolation_levels import SERIALIZABLE
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

Changes = list[tuple[StoredTable, Mapping[Key, Row | None]]]
"""Per table, the new row of each key, or None where it goes."""


@lazy_dataclass(frozen=True)
class DefinitionChange:
    """The DDL of a commit that awaits its outcome.

    Attributes:
        resolved: the result of the statements, or None if an earlier release has proposed their `texts`.
        base: the starting dictionary.
        made: the resulting dictionary, to which the node-local writes refer.
        new_tables: the ids of created tables. The entry may give them others.
        renumber: tells the session the final ids of its new sequences.
        texts: the statements of an in-doubt commit that was proposed below feature level 2.
    """

    resolved: ResolvedDdl | None
    base: Dictionary
    made: Dictionary
    new_tables: Collection[int] = ()
    renumber: Callable[[dict[int, int]], None] | None = None
    texts: tuple[str, ...] = ()


@lazy_dataclass(eq=False, repr=False)
class PreparedCommit:
    """A validated commit that awaits its outcome.

    Attributes:
        write_set: the writes to replicated tables.
        local_changes: the reserved writes to LOCAL and DISTRIBUTED tables.
        local_reads: SERIALIZABLE reads of those tables, protected until the outcome.
        stored_reads: the form in which a durable node stores them.
        is_open: whether the outcome is pending.
        reserved_in: the tables that hold its reservations.
        definitions: its DDL, or None.
        costly: the keys that it has computed for costly indexes, or None.
        packed: the result of `to_bytes`, for `is_in`.
        time_us: the logged time for its dots, or None. A commit must not become newer when recovery repeats it.
    """

    write_set: WriteSet
    local_changes: Changes = field(default_factory=list)
    local_reads: ReadSet | None = None
    definitions: DefinitionChange | None = None
    stored_reads: Sequence[object] = ()
    is_open: bool = True
    reserved_in: list[StoredTable] = field(default_factory=list)
    packed: bytes = b""
    time_us: int | None = None
    costly: CostlyKeys | None = None

    @property
    def kept_changes(self) -> Changes:
        """The node-local writes to log, which exclude temporary tables."""
        return [
            change for change in self.local_changes if not (change[0].is_obsolete or change[0].definition.is_temporary)
        ]

    @property
    def needs_record(self) -> bool:
        """Whether a durable node must store a part of the commit before it proposes the rest."""
        return bool(self.stored_reads or self.kept_changes)

    def move(self, old: StoredTable, anew: StoredTable, change: RowChange | None) -> None:
        """Move the pending writes from an altered table to its replacement, converting the rows."""

        def moved(writes: Mapping[Key, Row | None]) -> Mapping[Key, Row | None]:
            origins = {} if key_change(old, anew) else getattr(writes, "origins", None) or {}
            return with_origins(moved_writes(old, anew, writes, change), origins)

        self.local_changes = [
            (anew, moved(writes)) if store is old else (store, writes) for store, writes in self.local_changes
        ]
        old.reserved.follow(self, dict(self.local_changes).get(anew, ()))

    def to_bytes(self) -> bytes:
        """Encode the commit for the replicated log."""
        self.packed = self.write_set.to_bytes()
        return self.packed

    def is_in(self, command: bytes, behind: int) -> bool:
        """Whether a log entry contains exactly this commit from the given offset, so that decoding can be skipped."""
        packed = self.packed
        return len(packed) == len(command) - behind and command.endswith(packed)


def check_commit(
    changes: Changes, transaction: Transaction, holder: object, links: ForeignKeyGraph, code: SchemaCode, version: int
) -> None:
    """Validate a transaction against the newest rows, which have `version`.

    Under READ COMMITTED, the snapshot belongs to the last statement. Earlier writes were checked against earlier
    snapshots. A plan from before concurrent DDL has not checked the new constraints.

    Raises:
        ConflictError: a key was changed since, is reserved by another holder, or its table is gone.
        IntegrityError: another row has one of the unique values; a foreign key would be broken.
    """
    if transaction.shared is not None:
        check_shared_rows(transaction)
    if transaction.stream_events is not None:
        transaction.stream_events.check_values(transaction.by_table)
    if transaction.waivers:
        refuse_distributed_orphans(transaction)
    if transaction.emptied:
        check_replaced_tables(transaction)
    snapshot, has_one_snapshot = transaction.snapshot, has_checked_snapshot(transaction)
    needs_no_checks = snapshot == version and has_one_snapshot and not code.has_deferrable
    is_checked = needs_no_checks or code.passes_fast_checks(changes)
    has_node_local_rows = False
    for store, writes in changes:
        if snapshot < store.writable_from:
            raise constraints.missing_table_conflict(store.name)
        if store.changed_at > snapshot:
            if transaction.released is not None:
                transaction.check_stale_keys(store)
            check_first_committer(store, writes, snapshot)
        if store.deferrable_keys or (not is_checked and (store.changed_at > snapshot or not has_one_snapshot)):
            violation = constraints.newest_violation(store, writes)
            if violation is not None:
                raise violation
        if store.kind is not REPLICATED:
            has_node_local_rows = True
            if store.reserved.keys or store.reserved.spilled:
                constraints.check_reservations(store, writes, holder)
    # Conflicts come first, as in certification, because a retry may meet no violation.
    if (has_node_local_rows or not is_checked) and links.outgoing:
        known, runs_again = snapshot if has_one_snapshot else None, not transaction.defers_key_change
        check_references(links, changes, known, holder, waivers_of(transaction), runs_again=runs_again)


def has_checked_snapshot(transaction: Transaction) -> bool:
    """Whether a transaction has checked the constraints that are immediate now, all against its present snapshot."""
    has_same_timing = transaction._database.ddl_versions.deferrable_until <= transaction.snapshot
    return transaction.has_one_snapshot and has_same_timing and not transaction.began_during_ddl


def check_shared_rows(transaction: Transaction) -> None:
    """Raise ConflictError if a locked, unwritten row has changed after the snapshot, or its table is gone."""
    shared, snapshot = transaction.shared or {}, transaction.snapshot
    if any(
        (one.is_obsolete and transaction.takes_locks)
        or (one in transaction.unlisted_locks and one.changed_at > snapshot)
        for one in shared
    ):  # The listed keys cannot tell, so the rows are compared again.
        shared = transaction.locker.shared_reads(transaction)
    for store, reads in shared.items():
        if store.is_obsolete:
            raise constraints.missing_table_conflict(store.name)
        # All rows count as locked if the transaction has changed the table's keys or dropped it.
        if reads.whole and store.changed_at > snapshot:
            raise constraints.changed_source_conflict(store.name, takes_locks=False)
        check_first_committer(store, dict.fromkeys(reads.keys), snapshot)


def check_replaced_tables(transaction: Transaction) -> None:
    """Raise ConflictError if one of `Transaction.replaced_tables` has changed since it was read or locked."""
    for store in transaction.replaced_tables():
        if store.is_obsolete or store.changed_at > transaction.snapshot:
            raise constraints.changed_source_conflict(store.name, takes_locks=transaction.takes_locks)


def with_replaced_tables(reads: ReadSet, transaction: Transaction) -> ReadSet:
    """Add scans of `Transaction.replaced_tables` to a read set, so that certification repeats their check."""
    return _with_scans(reads, transaction.replaced_tables())


def _with_scans(reads: ReadSet, stores: Iterable[StoredTable]) -> ReadSet:
    scan = TableReads()
    scan.read_all()
    return {**reads, **dict.fromkeys(stores, scan)}


def read_set_of(transaction: Transaction, reads: ReadSet) -> tuple[SerializedReads, ...]:
    """Serialize a transaction's reads for its log entry."""
    are_locked = transaction.takes_locks and transaction.isolation != SERIALIZABLE
    return serialize_reads(_with_scans(reads, transaction.unlisted_locks), are_locked=are_locked)


def _stays_parent(store: StoredTable, key: Key, row: Row | None) -> bool:
    """Whether a write keeps all values that a reserved row may reference. It counts only under "newest_column"."""
    if row is None or not store.definition.merges_columns or (old := store.newest(key)) is None:
        return False
    return all(one.value_of(old) == one.value_of(row) for one in store.unique_indexes)


def check_references(
    links: ForeignKeyGraph,
    changes: Changes,
    snapshot: int | None,
    holder: object,
    waivers: Waivers = NO_WAIVERS,
    *,
    runs_again: bool = True,
) -> None:
    """The foreign keys, against the newest rows and what other holders have reserved. `runs_again`: see
    `reference_violation`.

    Raises:
        ConflictError, IntegrityError: as `check_commit`.
    """
    referencing = (
        store
        for store, _ in changes
        for one in links.outgoing.get(store, ())
        for end in one.parent_stores
        if end.reserved
    )
    for store, key in relied_on(links, changes) if next(referencing, None) is not None else ():
        if store.reserved.key_taken(key, holder):
            raise constraints.pending_conflict(store, constraints.key_text(store, key))
    for store, writes in changes:
        relied = store.reserved.relied
        for key in writes if store.reserved.spilled or len(writes) < len(relied) else relied:
            if (
                store.reserved.is_relied_on(key, holder)
                and key in writes
                and not _stays_parent(store, key, writes[key])
            ):
                raise constraints.pending_conflict(store, constraints.key_text(store, key))
    violation = reference_violation(links, changes, snapshot, waivers, runs_again=runs_again)
    if violation is not None:
        raise violation


def check_first_committer(store: StoredTable, writes: Mapping[Key, Row | None], snapshot: int) -> None:
    """Raise ConflictError if another commit after `snapshot` changed one of the keys."""
    if type(writes) is SpilledWrites and writes.is_prevalidated(snapshot):
        return
    if changed := changed_among(store, snapshot, writes):
        raise constraints.write_conflict(store, changed[0], store.winner_of(changed[0]))


def changes_of(transaction: Transaction) -> Changes:
    """What a transaction has written, by table; after DDL of its own, in the tables that it leaves behind."""
    written: Changes = []
    by_table = transaction.by_table
    for store in by_table:
        writes = by_table[store].writes
        if writes:
            written.append((store, _with_origins(transaction, store, writes) if transaction.origins else writes))
    if transaction.catalog is None and transaction.temporary is None:
        return written
    return _in_remaining_tables(written, transaction)


def _with_origins(
    transaction: Transaction, store: StoredTable, writes: Mapping[Key, Row | None]
) -> Mapping[Key, Row | None]:
    origins = {key: committed_key(one) for key, one in transaction.origins.get(store, {}).items() if key != one}
    if departed := transaction.departures.get(store.definition.id):
        origins[None] = tuple(departed)
    return with_origins(writes, origins)


def _in_remaining_tables(written: Changes, transaction: Transaction) -> Changes:
    catalog, temporary = transaction.catalog, transaction.temporary

    def remains(store: StoredTable) -> bool:
        if store.definition.is_temporary:
            return temporary is not None and temporary.has_store(store)
        return catalog is None or catalog.has_store(store) or store.definition.id in SYSTEM_TABLES

    return [change for change in written if remains(change[0])]


def split_by_kind(changes: Changes) -> tuple[Changes, Changes]:
    """(changes of replicated tables, changes of LOCAL and DISTRIBUTED ones)."""
    replicated: Changes = []
    local: Changes = []
    for change in changes:
        (replicated if change[0].kind is REPLICATED else local).append(change)
    return replicated, local


def reserve(changes: Changes, holder: object, links: ForeignKeyGraph) -> list[StoredTable]:
    """Reserve the keys and the unique values of `changes`, which passed `check_commit`, and the rows that they refer
    to.

    Returns:
        The tables where something may be reserved, for `release`.
    """
    stores = [store for store, _ in changes]
    stores += [end for store, _ in changes for one in links.outgoing.get(store, ()) for end in one.parent_stores]
    try:
        ready = {
            store: writes.reserved
            for store, writes in changes
            if type(writes) is SpilledWrites and writes.is_prevalidated(store.reserved)
        }
        for found in ready.values():
            for reserved in found.keys() & {store.reserved for store in stores}:
                reserved.spilled[holder] = found[reserved]
        for store, writes in changes:
            if type(writes) is SpilledWrites:
                for one in stores:
                    if not one.exclusions:  # their check lists the reserved values
                        one.reserved.spill(holder, writes if one is store else None, writes.spaces)
        changes = [change for change in changes if change[0] not in ready]
        for store, key in relied_on(links, changes) if links else ():
            store.reserved.rely(holder, key)
        for store, writes in changes:
            for batch in batches_of(writes):
                rows = [row for row in batch.values() if row is not None]
                store.reserved.take(holder, batch, constraints.claimed_values(store, rows))
    except BaseException:  # an interrupt: the caller does not know yet what to give back
        release(stores, holder)
        raise
    return stores


def release(stores: Iterable[StoredTable], holder: object) -> None:
    """Release the reservations made by `reserve`."""
    for store in stores:
        store.reserved.release(holder)
