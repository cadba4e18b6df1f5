"""Atomic commit of transactions that contain DDL. A statement in autocommit is such a transaction.

The origin resolves the DDL (:mod:`exdbsql.engine.ddl.resolution`). Under the commit lock, the result is prepared against
the current definitions, the written rows are checked against the resulting tables, and both are published. New tables
and sequences get their final ids there, so DDL on other objects is no conflict.

A transaction may have copied the rows of a table that it alters or drops. Such a table counts as scanned, so a
concurrent write to it aborts the transaction (`Transaction.replaced_tables`).
"""

import contextlib
from collections.abc import Callable
from functools import cache, partial
from typing import Final

from exdbsql.engine.ddl.definitions import (
    SchemaChange,
    finish_definitions,
    install_schema_change,
    newly_triggered,
    report_dropped_rows,
    with_new_triggers,
)
from exdbsql.engine.ddl.index_problems import review_table
from exdbsql.engine.ddl.online_builds import completing, verify_index_keys
from exdbsql.engine.ddl.own_writes import has_client_writes
from exdbsql.engine.ddl.recorded_ddl import recorded_ddl
from exdbsql.engine.ddl.reference_checks import check_references, may_remove_parents
from exdbsql.engine.ddl.resolution import catch_up, resolve
from exdbsql.engine.ddl.schema_change import prepare_schema_change
from exdbsql.engine.ddl.stores import as_unlogged, has_new_index_keys
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.tables.commit_dots import TableDots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange, without_parts
from exdbsql.engine.txn.certifying import certification
from exdbsql.engine.txn.certifying.certification import (
    REDEFINED,
    REWRITTEN,
    WINDOW,
    CertificationHistory,
    certify,
    too_old,
)
from exdbsql.engine.txn.certifying.index_keys import CostlyKeys, IndexKeys
from exdbsql.engine.txn.certifying.serialized_read_set import certify_reads
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet, write_set_of
from exdbsql.engine.txn.commits import Changes, DefinitionChange, PreparedCommit
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import links_to_recheck, with_rewritten_orphans
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS, ForeignKeyGraph, Reference
from exdbsql.engine.txn.serializable import SerializableTransaction, check_pending, check_reads, local_part
from exdbsql.engine.txn.shared.faults import halting
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.system.stream_events import guarded_values
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import refuse_distributed_orphans, waivers_of
from exdbsql.engine.txn.writes.references import check_new_orphans, check_unchanged_children
from exdbsql.schema.changes.sealing import is_sealed
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.structures.persistent_map import PersistentMap

_ROUNDS: Final = 3
"""How often a standalone commit catches up with other writers before it does so under the commit lock."""


def definitions_conflict() -> ConflictError:
    """Another transaction has changed definitions meanwhile."""
    return ConflictError("another transaction changed the definitions first", hint="Run the transaction again.")


def check_triggers_known(transaction: Transaction, catalog: PrivateCatalog, current: Dictionary) -> None:
    """Refuse writes that have missed a trigger. Under READ COMMITTED, a snapshot can be newer than a private catalog."""
    written = {overlay.store.definition.id for overlay in transaction.overlays if transaction.is_shared(overlay.store)}
    if any(table.id in written for table in newly_triggered(catalog.base, current)):
        raise definitions_conflict()


def is_repeatable(transaction: Transaction) -> bool:
    """Whether a transaction has only DDL, so that executing it again after a conflict is invisible to its client."""
    catalog = transaction.catalog
    return (
        catalog is not None
        and not (catalog.truncated or transaction.has_fired_event_triggers)
        and transaction.temporary is transaction.temporary_before
        and not (has_client_writes(transaction, catalog) or transaction.replaced_tables())
        and not (isinstance(transaction, SerializableTransaction) and transaction.has_unlisted_reads)
        and not (isinstance(transaction, SerializableTransaction) and transaction.read_after_ddl)
        and catalog.moved_sequences.items() <= catalog.restarted.items()
    )


# Without a cluster


def commit_with_ddl(database: EngineState, transaction: Transaction, catalog: PrivateCatalog) -> None:
    """Commit without the replicated log; called under no lock.

    Raises:
        ConflictError: another transaction changed the same rows or definitions first.
        IntegrityError, DataError: what others committed meanwhile does not fit.
    """
    changes = commits.changes_of(transaction)
    _check_deferred(database, transaction, catalog, changes)
    costly = CostlyKeys(changes)
    keys = {store.definition.id: costly.for_entry(store, writes) for store, writes in changes if store.costly_indexes}
    for _ in range(_ROUNDS):
        catch_up(database, transaction, catalog)
    with contextlib.ExitStack() as stack, database.commit_lock:
        resolved = resolve(database, transaction, catalog)
        _check_conflicts(database, transaction, catalog, changes, transaction)
        written = {store.definition.id: writes for store, writes in changes}
        with completing(transaction.builds) as builder:
            schema_change = prepare_schema_change(
                database, resolved, written, builder=builder, verifies=has_new_index_keys
            )
        placed = schema_change.placed(changes)
        keys = {schema_change.ids.get(one, one): found for one, found in keys.items()}
        stack.enter_context(costly.extended(placed, keys))
        check_references(
            database,
            schema_change,
            resolved,
            {store.definition.id: writes for store, writes in placed},
            lambda one: one in database.tables_by_id and database.tables_by_id[one].changed_at > transaction.snapshot,
            waivers_of(transaction),
        )
        _check_rows(database, schema_change, placed, transaction, transaction)
        database.memory.check_rewrite(schema_change.dropped, schema_change.added, placed)
        predecessors = {new: old for old, (new, _) in schema_change.rebuilt_tables.items()}
        dots = database.new_dots(placed, database.clock_us(), schema_change.made, predecessors)
        redo, version = database.redo, -1
        is_written, builds = redo is None, transaction.builds
        role = transaction.given_values.session_user
        stack.enter_context(database.history.defining(partial(recorded_ddl, resolved, schema_change), role, placed))
        if redo is not None and builds is not None and builds.segment == redo.segment:
            resolved = without_parts(resolved, builds.ahead)
        try:
            is_written = redo is None or redo.definitions(resolved.to_bytes(), placed, dots)
            install_schema_change(database, schema_change)
            version = database.head[0]
            with costly.extended(placed, keys):  # New tables have their indexes only now.
                database.publish(placed, database.head[1], dots, is_written=True)
        except BaseException:
            if is_written:
                with halting(database):
                    _finish(database, schema_change, placed, dots, version)
            raise
    transaction.given_values.renumber(schema_change.ids)


def _finish(
    database: EngineState, schema_change: SchemaChange, placed: Changes, dots: list[TableDots], version: int
) -> None:
    """Complete an interrupted commit. `version` is that of the definitions, or -1 if they are not in force."""
    finish_definitions(database, schema_change)
    while version in (-1, database.head[0]):
        version = database.head[0]
        with contextlib.suppress(KeyboardInterrupt, SystemExit):  # further ones only start this again
            database.publish(placed, database.head[1], dots, is_written=True)


def _check_deferred(database: EngineState, transaction: Transaction, catalog: PrivateCatalog, changes: Changes) -> None:
    """Check the deferrable constraints that the later checks miss.

    Those lack the exclusion indexes of created tables, and skip NOT VALID foreign keys to altered tables. They also
    trust a foreign key that is immediate, although other DDL can make it so at any time before this commit. After
    `defers_key_change`, they would report a violation as a conflict.
    """
    for store, writes in changes:
        for index in store.exclusions if store.definition.id not in catalog.shared else ():
            if index.key.deferrable:
                constraints.check_index(transaction.by_table[store], index, transaction.snapshot)
        if altered := catalog.altered.get(store.definition.id):
            for one in catalog.links.incoming.get(store, ()):
                is_unchecked = _may_be_retimed(database, transaction, one) or transaction.deferral.is_deferred(one.key)
                if is_unchecked and (altered.has_other_stored_keys or may_remove_parents(one, writes)):
                    check_new_orphans(transaction, one.whole or one, database.links.incoming.get(altered.origin, ()))
        elif transaction.defers_key_change:
            for one in catalog.links.incoming.get(store, ()):
                if transaction.deferral.is_deferred(one.key):
                    check_unchanged_children(transaction, one)


def _may_be_retimed(database: EngineState, transaction: Transaction, reference: Reference) -> bool:
    began_at = transaction.snapshot if transaction.has_one_snapshot else transaction.first_snapshot
    return database.ddl_versions.retimed_at.get(reference.child.definition.id, 0) > began_at


def _check_conflicts(
    database: EngineState, transaction: Transaction, catalog: PrivateCatalog, changes: Changes, holder: object
) -> None:
    """Check what the transaction has read and written against the committed tables, as they are before its DDL."""
    commits.check_replaced_tables(transaction)
    commits.check_shared_rows(transaction)
    refuse_distributed_orphans(transaction)
    if transaction.stream_events is not None:
        transaction.stream_events.check_values(transaction.by_table)
    check_triggers_known(transaction, catalog, database.dictionary)
    snapshot = transaction.snapshot
    for store, writes in changes:
        origin, altered = catalog.origin_of(store), catalog.altered.get(store.definition.id)
        has_new_keys = altered is not None and altered.has_other_stored_keys
        if snapshot < origin.writable_from or (has_new_keys and origin.changed_at > snapshot):
            raise constraints.missing_table_conflict(origin.name)
        if origin.changed_at > snapshot:
            commits.check_first_committer(origin, writes, snapshot)
        if store.reserved:
            constraints.check_reservations(store, writes, holder)
        for one in (*catalog.links.outgoing.get(store, ()), *catalog.links.incoming.get(store, ())):
            if not one.key.is_valid and _may_be_retimed(database, transaction, one):
                raise definitions_conflict()  # Its new orphans cannot be told from the old ones.
    if isinstance(transaction, SerializableTransaction):
        check_reads(database, transaction)
        check_pending(database.pending_reads.values(), changes, local_part(transaction.reads), holder)


def _check_rows(
    database: EngineState, schema_change: SchemaChange, placed: Changes, transaction: Transaction, holder: object
) -> None:
    """Check written rows against the unique and foreign keys of the resulting tables."""
    for store, writes in placed:
        violation = constraints.newest_violation(store, writes)
        if violation is not None:
            raise violation
    links = links_to_recheck(
        schema_change.links,
        [store for store, _ in placed],
        database.tables_by_id,
        lambda store: store.changed_at > transaction.snapshot or bool(store.reserved),
    )
    written = {store.definition.id: writes for store, writes in placed}
    waivers = with_rewritten_orphans(waivers_of(transaction), database.links, schema_change.rebuilt_tables, written)
    commits.check_references(links, placed, None, holder, waivers)


# On the origin


def prepare_with_ddl(
    database: EngineState,
    transaction: Transaction,
    catalog: PrivateCatalog,
    announce: Callable[[PreparedCommit], None] | None,
) -> PreparedCommit:
    """The first of two steps of a commit through the log; as ``Database.prepare_commit``, under no lock."""
    changes = commits.changes_of(transaction)
    _check_deferred(database, transaction, catalog, changes)
    replicated, local = commits.split_by_kind(changes)
    resolved = resolve(database, transaction, catalog)
    _check_growth(database, catalog, changes)
    if isinstance(transaction, SerializableTransaction):
        reads, local_reads = transaction.reads, local_part(transaction.reads)
    else:  # Waiting locks do not suffice, because a commit that was already under way can change a locked row.
        reads, local_reads = transaction.shared or {}, {}
    guarded = commits.read_set_of(transaction, commits.with_replaced_tables(reads, transaction))
    guarded += guarded_values(transaction)
    definitions = DefinitionChange(
        resolved,
        catalog.base,
        catalog.dictionary,
        {one for one in catalog.own if one not in catalog.shared} if local else (),
        transaction.given_values.renumber,
    )
    write_set = write_set_of(replicated, transaction.position, guarded, waivers_of(transaction, REPLICATED))
    prepared = PreparedCommit(write_set, local, local_reads or None, definitions)
    prepared.costly = CostlyKeys(changes)
    keys = verify_index_keys(database, transaction, resolved, replicated, prepared.costly)
    for table in write_set.tables:
        table.keys = keys.get(table.table_id)
    if announce is not None:
        announce(prepared)
    with database.commit_lock:
        if transaction.snapshot < database.ddl_versions.state_replaced_at:
            raise constraints.replaced_state_conflict()
        _check_conflicts(database, transaction, catalog, changes, prepared)
        if local:  # certification checks the replicated rows, and cannot see these
            schema_change = prepare_schema_change(database, resolved, {}, lambda table: table.kind is not REPLICATED)
            _check_rows(database, schema_change, schema_change.placed(local), transaction, prepared)
            prepared.reserved_in = commits.reserve(local, prepared, catalog.links)
        if prepared.local_reads:
            database.pending_reads[prepared] = prepared.local_reads
    return prepared


def _check_growth(database: EngineState, catalog: PrivateCatalog, changes: Changes) -> None:
    """Check the memory limit here, because the outcome of an entry may not depend on it."""
    if database.memory.limit is None:
        return
    rewritten = [altered for altered in catalog.altered.values() if altered.is_rewritten]
    dropped = [
        catalog.shared[old.id] for old, new in changed_tables(catalog.base, catalog.dictionary) if old and not new
    ]
    before = [*dropped, *(one.origin for one in rewritten)]
    after = [one.filled() if one.unbuilt is None and not one.origin.is_on_disk else one.store for one in rewritten]
    database.memory.check_rewrite(before, after, changes)


# On every node


@lazy_dataclass()
class _PreparedTables:
    """What certification looks at: the tables as they would be."""

    tables_by_id: PersistentMap[int, StoredTable]
    certification: CertificationHistory
    links: ForeignKeyGraph


def apply_with_ddl(
    database: EngineState,
    position: int,
    origin_node: int,
    resolved: ResolvedDdl,
    write_set: WriteSet,
    prepared: PreparedCommit | None,
) -> Error | None:
    """Certify and apply an entry of resolved DDL and rows; called under the commit lock (R2, R14).

    Returns:
        None if it committed; else the error, the same on every node.
    """
    try:
        local = [] if prepared is None else prepared.local_changes
        schema_change, rows, rekeyed = _certified(database, position, resolved, write_set, local)
    except DiskError:
        raise
    except Error as error:
        abort_entry(database, position, prepared)
        return error
    for table_id in rekeyed:
        database.certification.claims.note_new_keys(position, table_id)
    triggered = with_new_triggers(database.dictionary, schema_change)
    report_dropped_rows(database, schema_change)
    database.history.entry_stamp = write_set.stamp if database.history.is_recording else None
    recording = database.history.defining(partial(recorded_ddl, resolved, schema_change))
    with recording, halting(database):  # The new tables are incomplete without the entry's rows.
        install_schema_change(database, schema_change, is_reported=True)
        database.certification.remember(position, origin_node, _marks(database, resolved, schema_change, triggered))
        if prepared is not None and prepared.definitions is not None and prepared.definitions.renumber is not None:
            prepared.definitions.renumber(schema_change.ids)
        publish_entry(database, position, origin_node, schema_change, rows, prepared)
    return None


def _marks(
    database: EngineState, resolved: ResolvedDdl, schema_change: SchemaChange, triggered: list[StoredTable]
) -> Changes:
    """The keys that tell later certifications which replicated tables an entry has replaced or given a trigger."""
    refilled = {change.table_id for change in resolved.tables if change.is_emptied or change.has_new_keys}
    unchanged = REDEFINED if database.features.rules.marks_redefinitions else REWRITTEN
    marks = {
        store: unchanged if row_change is None and store.definition.id not in refilled else REWRITTEN
        for store, row_change in schema_change.rebuilt_tables.values()
    }
    for store in triggered:
        marks.setdefault(store, unchanged)
    return [(store, {key: None}) for store, key in marks.items() if store.kind is REPLICATED]


def _certified(
    database: EngineState, position: int, resolved: ResolvedDdl, write_set: WriteSet, local: Changes
) -> tuple[SchemaChange, WriteSet, list[int]]:
    """The prepared change, the rows under their final table ids, and the ids of the tables with new index keys.

    Raises the error that aborts the entry. The origin's `local` writes do not affect it.
    """
    if write_set.is_certified:  # It has no rows of new tables, whose ids could change.
        given = {one.table_id: one.rows for one in write_set.tables}
        return prepare_schema_change(database, resolved, given), write_set, []
    if resolved.is_seed and database.applied_position:
        raise definitions_conflict()
    _check_validated_tables(database, position, resolved)
    snapshot, has_keys = write_set.snapshot_position, database.certification.claims.are_required
    # R3: the origin's checks for conflicts are exact, and a summary is not.
    checked = max(snapshot, resolved.position) if snapshot < database.certification.summary.closed_at else snapshot
    certify_read_set(database, WriteSet(checked, (), write_set.read_set))
    rekeyed: list[int] = []

    @cache
    def has_changed(table_id: int) -> bool:
        return snapshot < position - WINDOW or database.certification.has_changed(table_id, snapshot)

    def verifies(old: StoredTable, made: Dictionary, change: TableChange) -> bool:
        """The origin has verified the rows of `resolved.position`, or below feature level 3 those of its snapshot."""
        if not has_keys:
            return has_changed(change.table_id)
        if has_new_index_keys(old, made, change):
            _check_unchanged(database, old, resolved)
            rekeyed.append(change.table_id)
        return False

    with completing(database.online_builds.pop(resolved.build_key, None)) as builder:
        written = {store.definition.id: as_unlogged(writes) for store, writes in local}
        written |= {one.table_id: one.rows for one in write_set.tables}
        schema_change = prepare_schema_change(database, resolved, written, builder=builder, verifies=verifies)
    has_roles = any(write.part in ("roles", "admissions") for write in resolved.delta.writes)
    if has_roles and not is_sealed(schema_change.made.access):
        raise definitions_conflict()
    ids = schema_change.ids
    seed_keys = IndexKeys(0) if resolved.is_seed and has_keys else None  # No entry is concurrent with the first.
    tables = tuple(
        TableWrites(ids.get(one.table_id, one.table_id), one.shape, one.rows, one.keys or seed_keys, one.staged)
        for one in write_set.tables
    )
    written = {one.table_id: one.rows for one in tables}
    waivers = with_rewritten_orphans(write_set.waivers, database.links, schema_change.rebuilt_tables, written)
    rows = WriteSet(checked, tables, (), waivers)

    check_references(database, schema_change, resolved, written, has_changed, write_set.waivers)
    if tables or write_set.read_set:
        certify_rows(database, position, schema_change, rows, lambda store: has_changed(store.definition.id))
    return schema_change, rows, rekeyed


def _check_validated_tables(database: EngineState, position: int, resolved: ResolvedDdl) -> None:
    """R14: the rows that the origin has validated must still be those of the table."""
    for change in resolved.tables:
        store = database.tables_by_id.get(change.table_id)
        if store is None:
            raise constraints.missing_table_conflict(f"number {change.table_id}")
        if store.kind is not REPLICATED:
            continue
        if resolved.position < position - WINDOW:
            raise too_old(position, resolved.position)
        if database.certification.may_have_rewritten(store, resolved.position):
            raise constraints.missing_table_conflict(store.name)
        if change.is_validated:
            _check_unchanged(database, store, resolved)


def _check_unchanged(database: EngineState, store: StoredTable, resolved: ResolvedDdl) -> None:
    if database.certification.has_changed(store.definition.id, resolved.position):
        raise ConflictError(
            f"another transaction changed table {store.name} while its rows were being validated",
            hint="Run the transaction again.",
            table=store.name,
        )


def certify_read_set(database: EngineState, write_set: WriteSet) -> None:
    """Raise the conflict of an entry's reads. They refer to the tables before its DDL."""
    for reads in write_set.read_set:
        conflict = certify_reads(reads, database.tables_by_id, database.certification, write_set.snapshot_position)
        if conflict is not None:
            raise conflict


def certify_rows(
    database: EngineState,
    position: int,
    schema_change: SchemaChange,
    rows: WriteSet,
    has_changed: Callable[[StoredTable], bool],
) -> None:
    """Raise the error of an entry's writes, which refer to the tables after its DDL. See `links_to_recheck`."""
    stores = schema_change.stores
    written = [stores[table.table_id] for table in rows.tables if table.table_id in stores]
    # The first command of a log meets the state that its origin checked it against, so its foreign keys are not checked
    # again. Seed rows rely on this: they may be older than a NOT VALID foreign key.
    links = schema_change.links if database.applied_position else NO_LINKS
    links = links_to_recheck(links, written, database.tables_by_id, has_changed)
    error = certify(_PreparedTables(stores, database.certification, links), position, rows, has_ddl=True)
    if error is not None:
        raise error


def publish_entry(
    database: EngineState,
    position: int,
    origin_node: int,
    schema_change: SchemaChange,
    rows: WriteSet,
    prepared: PreparedCommit | None,
) -> None:
    """Publish the rows of an entry whose definitions are installed, with the node-local ones on its origin."""
    changes = certification.resolve(database, rows)
    if prepared is not None and database.ddl_versions.altered_at == database.head[0]:
        database.ddl_versions.own_ddl_at = database.ddl_versions.altered_at
    database.certification.remember_writes(position, origin_node, rows, database.tables_by_id)
    if prepared is not None:
        changes += schema_change.placed(prepared.local_changes) if prepared.is_open else []
        database.close_prepared(prepared)
    costly = (prepared and prepared.costly) or CostlyKeys()
    for table in rows.tables:
        costly.add(database.tables_by_id[table.table_id], table.rows, table.keys)
    with costly:
        database.publish(changes, position, time_us=None if prepared is None else prepared.time_us)
        note_index_keys(database, position, rows)


def note_index_keys(database: EngineState, position: int, rows: WriteSet) -> None:
    """Record the claims of a published entry, and report its rows that do not fit this node's indexes."""
    for table in rows.tables:
        store = database.tables_by_id[table.table_id]
        if table.keys is not None:
            database.certification.claims.remember(position, store, table.keys)
        prevalidations = getattr(table.rows, "prevalidations", ())  # A preparation has compared the rows on this node.
        is_compared = all(index.name in prevalidations for index in store.functional_indexes)
        review_table(database, store, () if is_compared else table.rows.values())


def abort_entry(database: EngineState, position: int, prepared: PreparedCommit | None) -> None:
    """Advance past an aborted entry."""
    if prepared is not None:
        database.close_prepared(prepared)
    database.publish([], position)
