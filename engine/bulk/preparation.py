"""Builds the tables, indexes and staged batches of a commit ahead, outside the commit lock (R15)."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from time import monotonic
from typing import Final

from exdbsql.engine.builds.builder import OnlineBuilder
from exdbsql.engine.bulk.prevalidation import Known, prevalidate, rules_of
from exdbsql.engine.ddl.definitions import SchemaChange, affected_tables, installer_of
from exdbsql.engine.ddl.online_builds import add_created_tables, alter_tables, finish_conversion
from exdbsql.engine.ddl.reference_checks import hidden_removals
from exdbsql.engine.ddl.resolution import resolve
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import Target, stage, stage_in_memory
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.sizes import bytes_in_memory
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.certifying.certification import WINDOW
from exdbsql.engine.txn.certifying.write_set import WriteSet, write_set_of
from exdbsql.engine.txn.commits import changes_of, has_checked_snapshot
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS
from exdbsql.engine.txn.integrity.removals import Removal
from exdbsql.engine.txn.large.spilling import must_move
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import waivers_of
from exdbsql.schema.distribution.shipment import Progress
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import EVENT_TABLES
from exdbsql.schema.threads.decimal_context import in_own_context

_MOST_PREPARATIONS: Final = 3
_MOST_LINKINGS: Final = 8

EXCHANGE_IDLE_S: Final = 5.0
LONGEST_WAIT_S: Final = 60.0


@in_own_context
def prepare_bulk(
    database: EngineState,
    resolved: ResolvedDdl | None,
    written: Mapping[int, Writes],
    builder: OnlineBuilder,
    source: Transaction | WriteSet,
) -> None:
    """Do the long work of a commit. Only its origin has the transaction as its `source`.

    Raises:
        ConflictError: other DDL has changed one of its tables.
        IntegrityError, DataError: as `prepare_schema_change`.
    """
    move_tables(database, written)
    preparation = _Preparation(database, resolved, written, source)
    builder.follow_others = preparation.renew
    preparation.renew(builder)


class _Preparation:
    """The new tables, the staged batches and the prevalidations of a commit."""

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
        self._is_still_valid: Callable[[], bool] = lambda: True
        self._staged_for: object = None
        self._wait: _ExchangeWait | None = None

    def _build_tables(self, builder: OnlineBuilder) -> tuple[SchemaChange, Known]:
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
            alter_tables(database, tables, self._resolved, self._written, builder, transaction is not None)
            if database.in_cluster and self._wait is None:
                self._wait = _ExchangeWait(database, tables.made, tables.touched)
                builder.awaited_work = self._wait.poll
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

    def _linked_tables(self, builder: OnlineBuilder) -> tuple[SchemaChange, Known, list[Removal]]:
        """Like `_build_tables`, with the foreign keys. Beside incessant DDL, the commit checks these itself."""
        database = self._database
        for _ in range(_MOST_LINKINGS):
            before = database.dictionary
            tables, known = self._build_tables(builder)
            if self._resolved is None:
                break
            add_created_tables(database, tables)
            with database.commit_lock:
                if database.dictionary is before:
                    tables.link(database)
                    return tables, known, list(hidden_removals(database, tables, self._resolved, self._written))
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

    def renew(self, builder: OnlineBuilder) -> None:
        """Prepare the commit, or prepare it again if other commits have outdated the result."""
        while self._attempts and not any(writes.open_generation for writes in self._spilled.values()):
            if not builder.forget_lost_builds() and self._is_still_valid() and self._state() == self._staged_for:
                return
            self._attempts -= 1
            if self._has_spilled:
                self._stage(builder)
            else:
                self._build_tables(builder)
                self._staged_for = self._state()

    def _stage(self, builder: OnlineBuilder) -> None:
        database = self._database
        tables, known, removals = self._linked_tables(builder)
        for store in (changes := self._changes(tables)):
            finish_conversion(database, store)
        self._spilled = {store: writes for store, writes in changes.items() if type(writes) is SpilledWrites}
        self._staged_for = self._state()
        targets = [
            Target(one, writes, dict.fromkeys((*one.secondary_indexes(), *tables.indexes.get(one, {}).values())))
            for one, writes in self._spilled.items()
        ]
        builder.run("staging rows", sum(map(len, self._spilled.values())), stage(targets, builder.built))
        for one in filter(self._stays_in_memory, targets):
            source = builder.sources.get(one.table, one.table)
            builder.run("staging rows", len(one.writes), stage_in_memory(one, source, database.commit_lock))
        self._is_still_valid = prevalidate(database, tables.links, changes, known, removals, builder)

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


def prepare_on_origin(database: EngineState, transaction: Transaction, builder: OnlineBuilder) -> None:
    """Call `prepare_bulk` on the origin, and catch up with the commits since."""
    catalog = transaction.catalog
    with suppress(ConflictError):  # the commit follows other DDL first, and then decides
        resolved = None if catalog is None else resolve(database, transaction, catalog)
        prepare_bulk(database, resolved, written_by(transaction), builder, transaction)
        builder.catch_up()


def written_by(transaction: Transaction) -> dict[int, Writes]:
    """Return the writes to all but temporary tables, by table id."""
    return {store.definition.id: rows for store, rows in changes_of(transaction) if not store.definition.is_temporary}


def move_tables(database: EngineState, written: Mapping[int, object]) -> None:
    """Move the tables that `must_move`, beside other commits. `written` has the writes by table id."""
    for table_id, writes in written.items():
        store = database.tables_by_id.get(table_id)
        if type(writes) is SpilledWrites and store is not None and store.count() and must_move(database, store, writes):
            database.placement.move_to_disk(store)


class _ExchangeWait:
    """Lets DDL wait on one node for the large exchanges of its tables, before its entry is proposed.

    The entry would convert or install their remaining rows in one step. No outcome depends on the wait, so it has
    limits:

    1. An exchange that makes no progress for `EXCHANGE_IDLE_S` is not awaited. Its outcome may depend on a sick node.
    2. Exchanges do not queue behind the DDL, because one that needs several nodes could deadlock with it. Instead, the
       DDL ignores those that begin after it has waited for `LONGEST_WAIT_S`.
    3. The origin waits for a member only as it does for builds: not for a sick node, and only briefly for a site.

    The DDL changes the tables `touched`, and leads to the dictionary `made`.
    """

    def __init__(self, database: EngineState, made: Dictionary, touched: Collection[int]) -> None:
        self._database, self._made, self._touched = database, made, touched
        self._seen: dict[str, tuple[Progress, float]] = {}
        """By operation, its latest progress and when that was first seen."""
        self._waited_s = 0.0
        self._waits_since: float | None = None

    def poll(self) -> tuple[str, int, int] | None:
        """Return the progress of the wait, or None if nothing is awaited now. The caller holds no lock."""
        database, now = self._database, monotonic()
        installer = installer_of(database)
        assert installer is not None
        with database.commit_lock:
            running = installer.long_work_on(affected_tables(database, self._made, self._touched))
        if self._waits_since is not None:
            self._waited_s += now - self._waits_since
        self._seen = {
            name: seen if seen and seen[0] == progress else (progress, now)
            for name, progress in running.items()
            if (seen := self._seen.get(name)) or self._waited_s < LONGEST_WAIT_S
        }
        awaited = next((progress for progress, since in self._seen.values() if now < since + EXCHANGE_IDLE_S), None)
        self._waits_since = None if awaited is None else now
        return None if awaited is None else ("waiting for an exchange", awaited.done, awaited.total)
