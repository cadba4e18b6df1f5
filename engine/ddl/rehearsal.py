"""Builds the tables and indexes of a schema change before its commit, outside the commit lock (R15)."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import closing, contextmanager
from typing import Final

from exdbsql.engine.builds.builder import Builder, Builds, Completion
from exdbsql.engine.builds.pacing import Pacing
from exdbsql.engine.ddl.stores import altered_store, has_new_index_keys
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.catalogs import PrivateCatalog
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.index_keys import CostlyKeys, IndexKeys
from exdbsql.engine.txn.rebuilds import unique_definitions
from exdbsql.engine.txn.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.decimal_context import in_own_context
from exdbsql.schema.base.preemption import give_way
from exdbsql.schema.model.delta import apply_delta
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import REPLICATED

FEW_ROWS: Final = 5000
"""Up to this many rows are converted and indexed by the commit itself, unless that takes expressions or sent values."""


def needs_rehearsal(database: EngineState, catalog: PrivateCatalog) -> bool:
    """Whether the commit of a transaction's DDL could keep the commit lock for long, on any node."""
    for altered in catalog.altered.values():
        if altered.unbuilt == [] or altered.is_truncated:
            continue
        origin, store = altered.origin, altered.store
        before = {*unique_definitions(origin.definition), *catalog.base.indexes_of(origin.name)}
        after = {*unique_definitions(store.definition), *catalog.dictionary.indexes_of(store.name)}
        if altered.is_rewritten or store.shape != origin.shape or not after <= before:
            is_costly = altered.mapping.has_computed or not all(index.is_plain for index in after)
            rows_differ = database.in_cluster and origin.kind is not REPLICATED
            if rows_differ or origin.count() > (0 if is_costly else FEW_ROWS):
                return True
    return False


def finish_conversion(database: EngineState, store: TableStore) -> None:
    """Rewrite the inherited rows of a table in steps. A build would convert them all under the commit lock."""
    pacing = Pacing(database)
    for _ in range(store.count() // FEW_ROWS + 1):
        with database.commit_lock:
            if store not in database.converting:
                return
            database.convert_some(store, FEW_ROWS)
        give_way()
        pacing.pause()


@in_own_context
def rehearse(
    database: EngineState,
    resolved: ResolvedDdl,
    written: Mapping[int, Collection[Key]],
    builder: Builder,
    *,
    is_origin: bool = True,
) -> None:
    """Ask `builder` for all that `prepare_schema_change` will need. It raises the same errors."""
    with database.commit_lock:
        dictionary, stores = database.dictionary, database.tables_by_id
    made = apply_delta(dictionary, resolved.delta).dictionary

    def verifies(old: TableStore, made: Dictionary, change: TableChange) -> bool:
        if database.in_cluster and not database.sends_keys:
            return True
        return is_origin and has_new_index_keys(old, made, change)

    for change in resolved.tables:
        old, table = stores.get(change.table_id), made.table_by_id(change.table_id)
        if old is not None and table is not None:
            if not change.is_emptied:
                finish_conversion(database, old)
            altered_store(database, old, dictionary, table, made, change, written.get(table.id, ()), builder, verifies)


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
            keys = found[own.definition.id] = costly.for_entry(own, writes)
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
) -> dict[int, TableStore]:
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
