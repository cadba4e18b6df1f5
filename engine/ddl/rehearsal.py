"""Builds the tables, indexes and staged batches of a commit ahead, outside the commit lock (R15)."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from typing import Final

from exdbsql.engine.builds.builder import Builder, Builds, Completion, Rehearsal
from exdbsql.engine.ddl.definitions import SchemaChange
from exdbsql.engine.ddl.exchange_waits import ExchangeWait
from exdbsql.engine.ddl.reference_checks import early_reference_checks
from exdbsql.engine.ddl.resolution import resolve
from exdbsql.engine.ddl.stores import altered_store, as_unlogged, has_new_index_keys, indexes_for, new_store
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import Target, stage, stage_in_memory
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.sizes import bytes_in_memory
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.altering.rebuilds import unique_definitions
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.certifying.certification import WINDOW
from exdbsql.engine.txn.certifying.index_keys import CostlyKeys, IndexKeys
from exdbsql.engine.txn.certifying.write_set import WriteSet, write_set_of
from exdbsql.engine.txn.commits import Changes, changes_of, has_checked_snapshot
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS
from exdbsql.engine.txn.large.early_checks import check_ahead
from exdbsql.engine.txn.large.proofs import Check, Known, rules_of
from exdbsql.engine.txn.large.publication import move_tables, must_move, run_cancellable
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import waivers_of
from exdbsql.schema.errors import ConflictError, OperationalError
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.delta import apply_delta
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import EVENT_TABLES
from exdbsql.schema.model.objects.table import REPLICATED, TableKind
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.threads.steps import Steps

FEW_ROWS: Final = 5000
"""Up to this many rows are converted and indexed by the commit itself, unless that takes expressions or sent values."""

_MOST_PREPARATIONS: Final = 3
_MOST_LINKINGS: Final = 8


def needs_rehearsal(database: EngineState, catalog: PrivateCatalog) -> bool:
    """Whether the commit of a transaction's DDL could keep the commit lock for long, on any node."""
    if database.in_cluster and _changes_distributed_table(catalog):  # A node may have a large exchange of it.
        return True
    rows = 0
    for altered in catalog.altered.values():
        if altered.unbuilt == [] or altered.is_truncated:
            continue
        origin, store = altered.origin, altered.store
        before = {*unique_definitions(origin.definition), *catalog.base.indexes_of(origin.name)}
        after = {*unique_definitions(store.definition), *catalog.dictionary.indexes_of(store.name)}
        if altered.is_rewritten or store.shape != origin.shape or not after <= before:
            is_costly = altered.mapping.has_computed or not all(index.is_plain for index in after)
            rows_differ = database.in_cluster and origin.kind is not REPLICATED
            rows += origin.count()
            if rows_differ or rows > FEW_ROWS or (is_costly and origin.count()):
                return True
    return False


def _changes_distributed_table(catalog: PrivateCatalog) -> bool:
    tables = [old for old, _ in changed_tables(catalog.base, catalog.dictionary) if old is not None]
    tables += [altered.origin.definition for altered in catalog.altered.values()]
    return any(table.kind is TableKind.DISTRIBUTED for table in tables)


def finish_conversion(database: EngineState, store: StoredTable) -> None:
    """Rewrite the inherited rows of a table in steps. A build would convert them all under the commit lock."""

    def steps() -> Steps[None]:
        for _ in range(store.count() // FEW_ROWS + 1):
            with database.commit_lock:
                if store not in database.pruner.converting:
                    return
                database.pruner.convert_some(store, FEW_ROWS)
            yield FEW_ROWS

    database.jobs.job("row conversion").run(steps())


@in_own_context
def rehearse(
    database: EngineState,
    resolved: ResolvedDdl | None,
    written: Mapping[int, Writes],
    rehearsal: Rehearsal,
    source: Transaction | WriteSet,
) -> None:
    """Do the long work of a commit. Only its origin has the transaction as its `source`.

    Raises:
        ConflictError: other DDL has changed one of its tables.
        IntegrityError, DataError: as `prepare_schema_change`.
    """
    move_tables(database, written)
    preparation = _Preparation(database, resolved, written, source)
    rehearsal.follow_others = preparation.renew
    preparation.renew(rehearsal)


class _Preparation:
    """The new tables, the staged batches and the proofs of a commit."""

    def __init__(
        self,
        database: EngineState,
        resolved: ResolvedDdl | None,
        written: Mapping[int, Writes],
        source: Transaction | WriteSet,
    ) -> None:
        self._database, self._resolved, self._written = database, resolved, written
        self._transaction = source if isinstance(source, Transaction) else None
        self._outline = write_set_of(changes_of(source), 0) if isinstance(source, Transaction) else source
        self._has_spilled = SpilledWrites in map(type, (*written.values(), *(one.rows for one in self._outline.tables)))
        self._spilled: dict[StoredTable, SpilledWrites] = {}
        self._attempts = _MOST_PREPARATIONS
        self._proofs_hold: Callable[[], bool] = lambda: True
        self._staged_for: object = None
        self._wait: ExchangeWait | None = None

    def _build_tables(self, rehearsal: Rehearsal) -> tuple[SchemaChange, Known]:
        """Return the tables after the commit's DDL. A later call finds the builds of an earlier one."""
        database, transaction = self._database, self._transaction
        with database.commit_lock:
            tables = SchemaChange(database.dictionary, database.tables_by_id, [], links=database.links)
            checked, outdated = tables.stores.items() if self._has_spilled else (), set(self._outdated_copies())
            committed = {one: (store, None if one in outdated else rules_of(store)) for one, store in checked}
            known = Known(self._outline.waivers, database.head[0], committed)
            if transaction is not None:
                known = _known_on_origin(database, transaction, known)
        if self._resolved is not None:
            _alter_tables(database, tables, self._resolved, self._written, rehearsal, transaction is not None)
            if database.in_cluster and self._wait is None:
                self._wait = ExchangeWait(database, tables.made, tables.touched)
                rehearsal.awaited_work = self._wait.poll
        reindexed = [one for one, made in tables.indexes.items() if {*made.values()} - {*one.indexes.values()}]
        return tables, known._replace(reindexed=reindexed)

    def _outdated_copies(self) -> Iterator[int]:
        """Yield the ids of the tables that may have changed since the origin has computed values for their rows."""
        database, resolved = self._database, self._resolved
        for change in resolved.tables if resolved else ():
            store = database.tables_by_id.get(change.table_id)
            if resolved and store and change.mapping and change.mapping.has_computed:
                if self._transaction is not None:
                    has_changed = store.changed_at > self._transaction.snapshot
                else:
                    is_remembered = resolved.position > database.applied_position - WINDOW
                    has_changed = not is_remembered or database.certification.has_changed(
                        change.table_id, resolved.position
                    )
                if has_changed:
                    yield change.table_id

    def _linked_tables(self, rehearsal: Rehearsal) -> tuple[SchemaChange, Known, list[tuple[SpilledWrites, Check]]]:
        """Like `_build_tables`, with the foreign keys. Beside incessant DDL, the commit checks these itself."""
        database = self._database
        for _ in range(_MOST_LINKINGS):
            before = database.dictionary
            tables, known = self._build_tables(rehearsal)
            if self._resolved is None:
                break
            _add_created_tables(database, tables)
            with database.commit_lock:
                if database.dictionary is before:
                    tables.link(database)
                    return (
                        tables,
                        known,
                        list(early_reference_checks(database, tables, self._resolved, self._written, known)),
                    )
            tables.links = NO_LINKS
        return tables, known, []

    def _changes(self, tables: SchemaChange) -> dict[StoredTable, Writes]:
        changes, written = {}, self._written
        for table in self._outline.tables:
            store = tables.stores.get(tables.ids.get(table.table_id, table.table_id))
            if store and table.table_id in written and table.table_id not in EVENT_TABLES:
                if store.shape != table.shape:
                    raise constraints.missing_table_conflict(store.name)
                changes[store] = written[table.table_id]
        if self._transaction is not None:
            changes.update(one for one in changes_of(self._transaction) if one[0].definition.is_temporary)
            for writes in changes.values():
                if type(writes) is SpilledWrites:
                    writes.thaw()  # This may copy them.
        return changes

    def _state(self) -> object:
        return [(store.storage, store.indexes, bool(store.count())) for store in self._spilled]

    def renew(self, rehearsal: Rehearsal) -> None:
        """Prepare the commit, or prepare it again if other commits have outdated the result."""
        while self._attempts and not any(writes.open_generation for writes in self._spilled.values()):
            if not rehearsal.forget_lost_builds() and self._proofs_hold() and self._state() == self._staged_for:
                return
            self._attempts -= 1
            if self._has_spilled:
                self._stage(rehearsal)
            else:
                self._build_tables(rehearsal)
                self._staged_for = self._state()

    def _stage(self, rehearsal: Rehearsal) -> None:
        database = self._database
        tables, known, further = self._linked_tables(rehearsal)
        for store in (changes := self._changes(tables)):
            finish_conversion(database, store)
        self._spilled = {store: writes for store, writes in changes.items() if type(writes) is SpilledWrites}
        self._staged_for = self._state()
        targets = [
            Target(one, writes, dict.fromkeys((*one.secondary_indexes(), *tables.indexes.get(one, {}).values())))
            for one, writes in self._spilled.items()
        ]
        rehearsal.run("staging rows", sum(map(len, self._spilled.values())), stage(targets, rehearsal.built))
        for one in filter(self._stays_in_memory, targets):
            source = rehearsal.sources.get(one.table, one.table)
            rehearsal.run("staging rows", len(one.writes), stage_in_memory(one, source, database.commit_lock))
        self._proofs_hold = check_ahead(database, tables.links, changes, known, further, rehearsal)

    def _stays_in_memory(self, target: Target) -> bool:
        """An empty table moves only with the commit. The budget counts the committed table, not its replacement."""
        table, database = target.table, self._database
        counted = database.tables_by_id.get(table.definition.id, table)
        replaced = 0 if counted is table else bytes_in_memory(counted) - bytes_in_memory(table)
        return not (table.is_on_disk or must_move(database, table, target.writes, replaced))


def _known_on_origin(database: EngineState, transaction: Transaction, known: Known) -> Known:
    snapshot = transaction.snapshot
    # `has_deferrable` knows neither uncommitted DDL nor temporary tables.
    is_checked = has_checked_snapshot(transaction) and transaction.catalog is None and transaction.temporary is None
    passed_at = snapshot if is_checked and not database.code.has_deferrable else -1
    uses_log = transaction.has_spilled  # `commit_locally` has cleared it
    reserves = database.in_cluster and uses_log
    return known._replace(waivers=waivers_of(transaction), snapshot=snapshot, passed_at=passed_at, reserves=reserves)


def rehearse_transaction(database: EngineState, transaction: Transaction, rehearsal: Rehearsal) -> None:
    """Call `rehearse` on the origin, and catch up with the commits since."""
    catalog = transaction.catalog
    with suppress(ConflictError):  # the commit follows other DDL first, and then decides
        resolved = None if catalog is None else resolve(database, transaction, catalog)
        rehearse(database, resolved, written_by(transaction), rehearsal, transaction)
        rehearsal.catch_up()


def written_by(transaction: Transaction) -> dict[int, Writes]:
    """Return the writes to all but temporary tables, by table id."""
    return {store.definition.id: rows for store, rows in changes_of(transaction) if not store.definition.is_temporary}


@contextmanager
def rehearsed_locally(database: EngineState, transaction: Transaction) -> Iterator[None]:
    """Log and rehearse the spilled writes of the commit in the block, which does not use the replicated log."""
    changes, rehearsal = changes_of(transaction), transaction.rehearsal()
    spilled = [writes for _, writes in changes if type(writes) is SpilledWrites]

    def work() -> None:
        # A TRUNCATE of a few wide rows can spill too.
        if any(one.row_count if type(one) is SpilledWrites else any(one.values()) for _, one in changes):
            database.disk.require_room(sum(writes.size for writes in spilled))
        if database.redo is not None:
            run = partial(rehearsal.run, "logging rows", sum(map(len, spilled)))
            stack.enter_context(database.redo.parts_ahead(changes, database.commit_lock, run))
        rehearse_transaction(database, transaction, rehearsal)

    with large_commit(database, transaction) as stack:
        for writes in spilled:
            stack.callback(writes.drop_derived)
        run_cancellable(transaction, work)
        yield


@contextmanager
def large_commit(database: EngineState, transaction: Transaction) -> Iterator[ExitStack]:
    """After the commit in the block, record its dots, and then close its rehearsal and the yielded stack.

    The last committer also records the dots that others have left.
    """
    late = database.late_dots
    with closing(transaction.own_builds()) as builds, ExitStack() as stack:
        spilled = [writes for _, writes in changes_of(transaction) if type(writes) is SpilledWrites]
        for writes in spilled:
            stack.callback(writes.forget_proofs)
        stack.callback(late.committers.discard, transaction)
        if database.features.sends_keys or not database.in_cluster:  # Below feature level 3, the log lists all dots.
            late.committers.add(transaction)
        yield stack
        while late.runs:
            with database.commit_lock:
                progress = late.progress_of(spilled)
                if progress is None and len(late.committers) > 1:  # The remaining runs are left to the others.
                    late.committers.discard(transaction)
                    break
                builds.job.report("recording changes", *progress or ())
                database.record_late_dots()
            with suppress(OperationalError):  # It is too late for a cancellation.
                builds.job.pause()


def _alter_tables(
    database: EngineState,
    tables: SchemaChange,
    resolved: ResolvedDdl,
    written: Mapping[int, Collection[Key]],
    builder: Builder,
    is_origin: bool,
) -> None:
    """Ask `builder` for all that `prepare_schema_change` will need, and put the results into `tables`."""
    dictionary = tables.made
    applied = apply_delta(dictionary, resolved.delta)
    made = tables.made = applied.dictionary
    changed = {table.id for pair in changed_tables(dictionary, made) for table in pair if table is not None}
    tables.ids, tables.touched = applied.ids, sorted(changed.union(change.table_id for change in resolved.tables))

    def verifies(old: StoredTable, made: Dictionary, change: TableChange) -> bool:
        if database.in_cluster and not database.features.sends_keys:
            return True
        return is_origin and has_new_index_keys(old, made, change)

    for change in resolved.tables:
        old, table = tables.stores.get(change.table_id), made.table_by_id(change.table_id)
        if old is not None and table is not None:
            if not change.is_emptied:
                finish_conversion(database, old)
            keys = written.get(table.id, ())
            if database.in_cluster and table.kind is not REPLICATED:
                keys = as_unlogged(keys)
            store, indexes = altered_store(database, old, dictionary, table, made, change, keys, builder, verifies)
            tables.indexes[tables.put(table.id, store)] = indexes


def _add_created_tables(database: EngineState, tables: SchemaChange) -> None:
    for table in filter(None, map(tables.made.table_by_id, tables.touched)):
        if table.id not in tables.stores:
            store = tables.put(table.id, new_store(database, table))
            tables.indexes[store] = indexes_for(store, table, tables.made)


@in_own_context
def verify_index_keys(
    database: EngineState, transaction: Transaction, resolved: ResolvedDdl, changes: Changes, costly: CostlyKeys
) -> dict[int, IndexKeys]:
    """Check a commit with DDL against the functional indexes of replicated tables, because no other node does.

    The check covers all rows up to `resolved.position`. It returns the keys of the written rows by table id.

    Raises:
        IntegrityError, DataError: a row does not fit.
    """
    written = {store.definition.id: writes for store, writes in changes}
    resulting = _verified_tables(database, transaction, resolved, written)
    found = {}
    for own, writes in changes:
        if own.functional_indexes:
            keys = found[own.definition.id] = costly.for_entry(own, writes, database.features.has_level_5())
            keys.position = resolved.position
            store = resulting.get(own.definition.id, own)
            costly.add(store, writes, keys)
            with costly, database.commit_lock:
                violation = constraints.newest_violation(store, writes, store.functional_indexes)
            if violation is not None:
                raise violation
    return found


def _verified_tables(
    database: EngineState, transaction: Transaction, resolved: ResolvedDdl, written: Mapping[int, Collection[Key]]
) -> dict[int, StoredTable]:
    """The changed tables that have new index keys or written rows, with the rows that are committed now."""
    catalog, tables = transaction.catalog, {}
    assert catalog is not None
    for change in resolved.tables:
        old, made, keys = catalog.shared[change.table_id], catalog.dictionary, written.get(change.table_id, ())
        table = made.table_by_id(change.table_id)
        if table is None or table.kind is not REPLICATED:
            continue
        if has_new_index_keys(old, made, change) or (keys and old.functional_indexes):
            builder = transaction.rehearsal()
            tables[table.id], _ = altered_store(
                database, old, catalog.base, table, made, change, keys, builder, has_new_index_keys
            )
    return tables


@contextmanager
def completing(builds: Builds | None) -> Iterator[Builder]:
    """Yield the builder of a commit, which claims the builds of this node's rehearsal if there was one."""
    if builds is None:
        yield Builder()
    else:
        with closing(Completion(builds)) as completion:
            yield completion
