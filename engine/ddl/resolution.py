"""Turns a transaction's private catalog into the :class:`~exdbsql.engine.txn.altering.resolved_ddl.ResolvedDdl` of its commit.

The statements have validated the rows of their snapshot. An optimistic transaction has held no table lock, so others may
have changed rows since. `catch_up` validates and converts just these, and can be repeated until none are left (R14).
"""

from collections.abc import Collection, Mapping
from operator import itemgetter

from exdbsql.engine.ddl.definition_changes import checked_indexes
from exdbsql.engine.ddl.new_columns import rows_without_values
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.altering.altered_table import AlteredTable, CaughtUp
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.altering.computed_values import ComputedValues
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.altering.row_mapping import RowMapping, Source
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.changes.empty_tables import ReplaceEmptyTables
from exdbsql.schema.changes.sealing import with_sealed_verifiers
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.delta import delta_between
from exdbsql.schema.threads.decimal_context import in_own_context


def resolve(database: EngineState, transaction: Transaction, catalog: PrivateCatalog) -> ResolvedDdl:
    """The result of a transaction's DDL for the rows that are committed now. It needs no lock, and may be repeated.

    Raises:
        ConflictError: another transaction has dropped or replaced one of the tables.
        IntegrityError, DataError: a row that others have committed meanwhile does not fit.
    """
    position = catch_up(database, transaction, catalog)
    base, made = catalog.base, catalog.dictionary
    written = {store.definition.id for store, _ in commits.changes_of(transaction)}
    changed = {old.id for old, new in changed_tables(base, made) if old is not None and new is not None}
    tables = tuple(
        _table_change(database, catalog, one, one in written) for one in sorted(changed | catalog.altered.keys())
    )
    relied_on = [
        *(base.table_by_id(table.table_id) for table in tables if not table.is_kept or table.table_id in written),
        *map(base.table_by_id, _children_of_deferred_keys(transaction, catalog)),
        *map(base.sequence_by_id, sorted(catalog.restarted)),
    ]
    delta = delta_between(
        base,
        with_sealed_verifiers(base.access, made, database.keyring) if database.in_cluster else made,
        roles=sorted({step.role for step in catalog.steps}),
        relations=[relation.name for relation in relied_on if relation is not None],
    )
    sequences = {one: (at, catalog.restarted.get(one) == at) for one, at in catalog.moved_sequences.items()}
    build_key = b"" if transaction.builds is None else transaction.builds.key
    replaced = tuple(one for step in catalog.steps if isinstance(step, ReplaceEmptyTables) for one in step.table_ids)
    return ResolvedDdl(delta, tables, sequences, position, build_key=build_key, replaced=replaced)


def _children_of_deferred_keys(transaction: Transaction, catalog: PrivateCatalog) -> list[int]:
    """Certification would skip a NOT VALID key that other DDL has made immediate since the origin's checks."""
    return [
        one.child.definition.id
        for store, _ in commits.changes_of(transaction)
        for one in (*catalog.links.outgoing.get(store, ()), *catalog.links.incoming.get(store, ()))
        if one.key.deferrable and not one.key.is_valid
    ]


def catch_up(database: EngineState, transaction: Transaction, catalog: PrivateCatalog) -> int:
    """Validate the rows that others have changed in altered tables. Return the log position up to which that is done."""
    version, position = database.head
    commits.check_replaced_tables(transaction)
    for altered in catalog.altered.values():
        if altered.is_validated:
            overlay = transaction.by_table.get(altered.store)
            _catch_up(altered, version, () if overlay is None or altered.has_new_keys else overlay.writes)
    return position


@in_own_context
def _catch_up(altered: AlteredTable, version: int, written: Collection[Key]) -> None:
    """A key in `written` is left to the check for write conflicts. Rows newer than `version` are validated again."""
    origin = altered.origin
    if origin.is_obsolete:
        raise constraints.missing_table_conflict(origin.name)
    if altered.caught_up is None:
        altered.caught_up = _at_snapshot(altered, altered.mapping.recomputed)
    state = altered.caught_up
    if origin.storage.has_bulk_change_after(state.version):  # too many keys to list
        raise (rows_without_values if altered.is_emptied else constraints.changed_source_conflict)(origin.name)
    positions = _computed_positions(altered, state.unchanged)
    computed: dict[Key, Row] = {}
    for key in [key for key in origin.changed_keys(state.version) if key not in written]:
        if altered.is_emptied:
            raise rows_without_values(origin.name)
        old = row = origin.newest(key)
        if old is None or row is None:
            continue
        for change in altered.changes:
            row = change(row)
        if any(row[at] is not old[former] for at, former in state.unchanged.items()):
            altered.caught_up = _at_snapshot(altered, {})
            _catch_up(altered, version, written)
            return
        if positions:
            computed[key] = tuple([row[at] for at in positions])
    state.computed.add(computed.items())
    state.version = version


def _computed_positions(altered: AlteredTable, unchanged: Mapping[int, int]) -> list[int]:
    return [at for at, source in enumerate(altered.mapping.sources) if source.is_computed and at not in unchanged]


def _at_snapshot(altered: AlteredTable, unchanged: dict[int, int]) -> CaughtUp:
    computed = ComputedValues()
    if positions := _computed_positions(altered, unchanged):
        rows = altered.rows()
        if not isinstance(rows, dict):  # The values of a large table do not fit in memory.
            raise rows_without_values(altered.origin.name)
        columns = [map(itemgetter(at), rows.values()) for at in positions]
        computed.add(zip(rows, zip(*columns, strict=True), strict=True))
    return CaughtUp(altered.snapshot, unchanged, computed)


def _table_change(database: EngineState, catalog: PrivateCatalog, table_id: int, is_written: bool) -> TableChange:
    origin, altered = catalog.shared[table_id], catalog.altered.get(table_id)
    if origin.is_obsolete:
        raise constraints.missing_table_conflict(origin.name)
    if altered is None or not (altered.is_rewritten or (is_written and _checks_writes_differently(catalog, altered))):
        return TableChange(table_id, has_new_references=altered is not None and altered.has_new_references)
    is_overwritten = altered.is_emptied and not (altered.is_truncated or altered.has_new_keys)
    return TableChange(
        table_id,
        None if altered.is_emptied else _mapping(altered),
        is_emptied=altered.is_emptied,
        has_new_keys=altered.has_new_keys,
        is_validated=altered.is_validated or (is_written and altered.has_other_stored_keys),
        has_new_references=altered.has_new_references,
        is_overwritten=is_overwritten and (database.in_cluster or database.history.is_recording),
    )


def _checks_writes_differently(catalog: PrivateCatalog, altered: AlteredTable) -> bool:
    """Whether the committed table cannot check the transaction's own writes, which precede the new definition."""
    new = altered.store.definition
    old = catalog.base.table_by_id(new.id)
    return (
        old is None
        or altered.store.shape != altered.origin.shape
        or old.uniques != new.uniques
        or checked_indexes(catalog.base, old) != checked_indexes(catalog.dictionary, new)
    )


def _mapping(altered: AlteredTable) -> RowMapping:
    state = altered.caught_up
    if state is None:
        return altered.mapping
    sources = enumerate(altered.mapping.sources)
    return RowMapping(
        tuple(Source(state.unchanged[at]) if at in state.unchanged else source for at, source in sources),
        state.computed,
    )
