"""Moves a transaction's uncommitted DDL onto definitions that another transaction has committed meanwhile.

`rebase` applies the statements to the new dictionary. Table locks have kept the other transaction from the tables that
this one has changed, so their private copies stay. Only the ids of new tables and sequences differ.

Before the commit, `follow` merges unrelated changes into the private catalog instead, at the cost of these changes.

`rebase` runs at the commit, after a change of a related object, of roles or of default privileges, and when both sides
first take the same table ids.
"""

from dataclasses import replace
from typing import Final

from exdbsql.engine.ddl.ddl_commits import check_triggers_known, definitions_conflict
from exdbsql.engine.ddl.definition_changes import is_same_table
from exdbsql.engine.ddl.own_writes import move_writes
from exdbsql.engine.ddl.partition_checks import has_validated_bounds
from exdbsql.engine.mvcc.base.derived_rows import omitting
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.integrity.foreign_keys import relinked
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of, with_entries
from exdbsql.schema.model.late_constraints import with_late_constraints
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.preconditions import preconditions_of
from exdbsql.schema.structures.persistent_map import PersistentMap

_ID_GAP: Final = 2**16
"""The ids that an open transaction leaves to others, once both have created tables or sequences."""


def follow(database: EngineState, transaction: Transaction, catalog: PrivateCatalog) -> None:
    """Like `rebase`, for a transaction that goes on."""
    if not transaction.takes_locks:
        rebase(database, transaction, catalog)
    elif (merged := _merged(database, transaction, catalog)) is not None:
        transaction.catalog = merged
    else:
        rebase(database, transaction, catalog, _ID_GAP)


def _merged(database: EngineState, transaction: Transaction, catalog: PrivateCatalog) -> PrivateCatalog | None:
    """The catalog with the changes of others, or None if they are related to its own or take its ids."""
    with database.commit_lock:
        base, shared = database.dictionary, database.tables_by_id
    first_id, next_id = catalog.merged_from or catalog.base.next_table_id, catalog.dictionary.next_table_id
    if first_id == next_id:
        first_id = next_id = base.next_table_id
    touched = {table.id for pair in changed_tables(catalog.base, base) for table in pair if table is not None}
    touched.update(catalog.shared.changed_keys(shared))
    if first_id < base.next_table_id or any(
        one in catalog.own or catalog.base.table_by_id(one) != catalog.dictionary.table_by_id(one) for one in touched
    ):
        return None
    changes = list(changed_entries(parts_of(catalog.base), parts_of(base)))
    if base.access.next_role_id != catalog.base.access.next_role_id or any(
        part in ("roles", "defaults") for part, *_ in changes
    ):
        return None
    try:
        preconditions_of(catalog.base, base, changes, (), ()).check(catalog.dictionary, {}, {})
    except ConflictError:
        return None
    _check_written_tables(transaction, catalog, base)
    made = replace(
        catalog.dictionary,
        version=catalog.dictionary.version + base.version - catalog.base.version,
        next_table_id=next_id,
        layouts=base.layouts,
        **with_entries(catalog.dictionary, {(part, key): new for part, key, _, new in changes}),
    ).indexed()
    after = replace(catalog, base=base, dictionary=made, shared=shared, merged_from=first_id)
    replaced = [(catalog.shared.get(one), made.table_by_id(one)) for one in touched]
    return replace(after, graph=relinked(catalog.graph, made, replaced, after.store_of))


def _check_written_tables(transaction: Transaction, catalog: PrivateCatalog, base: Dictionary) -> None:
    check_triggers_known(transaction, catalog, base)
    for overlay in transaction.overlays:
        store = overlay.store
        if store.is_obsolete and transaction.is_shared(store) and store not in catalog.reshaped:
            raise definitions_conflict()


def rebase(database: EngineState, transaction: Transaction, catalog: PrivateCatalog, id_gap: int = 0) -> None:
    """Give the transaction a catalog that starts from the database's current definitions, and skips `id_gap` ids.

    Raises:
        ProgrammingError: a statement does not fit them.
        ConflictError: another transaction has changed one of the same tables.
    """
    with database.commit_lock:
        base, shared, links = database.dictionary, database.tables_by_id, database.links
    first_id = base.next_table_id + id_gap
    # TRUNCATE changes no definition, but the plans for its private tables need a dictionary of their own.
    made = (replace(base, next_table_id=first_id) if id_gap or catalog.truncated else base).with_all(catalog.steps)
    made = with_late_constraints(
        made, (one.definition for one in catalog.own.values() if one.definition.has_late_constraints)
    )
    changed = changed_tables(base, made)
    tables = _own_tables(catalog, made, shared)
    if any(old is None and new is not None and new.id not in tables for old, new in changed) or any(
        old and new and new.id not in tables and shared[new.id] is not catalog.shared.get(new.id)
        for old, new in changed
    ):
        raise definitions_conflict()
    checked = {
        table.name for one, (table, _) in tables.items() if one not in shared or catalog.altered[one].is_rewritten
    }
    if not has_validated_bounds(catalog.dictionary, base, made, checked):
        raise definitions_conflict()
    _check_written_tables(transaction, catalog, base)
    own, altered = {}, dict(catalog.altered)
    for table, store in tables.values():
        store.definition = table
        own[table.id] = store
        if catalog.dictionary.indexes_of(table.name) != made.indexes_of(table.name):
            own[table.id] = _with_indexes(transaction, catalog.filled(table.id) if table.id in altered else store, made)
            if table.id in altered:
                altered[table.id] = replace(altered[table.id], store=own[table.id])
                altered[table.id].is_filled = True
    after = replace(
        catalog,
        base=base,
        dictionary=made,
        shared=shared,
        own=own,
        altered=altered,
        merged_from=first_id if id_gap else None,
    )
    touched = {table.id for pair in changed for table in pair if table is not None} | own.keys()
    graph = relinked(links, made, [(shared.get(one), made.table_by_id(one)) for one in touched], after.store_of)
    transaction.catalog = _with_new_sequence_ids(transaction, catalog, replace(after, graph=graph))


def _own_tables(
    catalog: PrivateCatalog, made: Dictionary, shared: PersistentMap[int, StoredTable]
) -> dict[int, tuple[Table, StoredTable]]:
    """The private tables with their definitions in `made`, by their ids there."""
    tables = {}
    for table_id, store in catalog.own.items():
        table, altered = made.tables.get(store.name), catalog.altered.get(table_id)
        if (
            table is None
            or shared.get(table.id) is not (altered and altered.origin)
            or not is_same_table(replace(store.definition, id=table.id), table)
        ):
            raise definitions_conflict()
        tables[table.id] = table, store
    return tables


def _with_indexes(transaction: Transaction, store: StoredTable, made: Dictionary) -> StoredTable:
    """A copy of a private table to which another transaction has added an index."""
    own = transaction.by_table[store].writes if store in transaction.by_table else {}
    anew = rebuilt(store, store.definition, made, omitting(store.rows_at(), own), 0)
    move_writes(transaction, store, anew, None, transaction.deferral.deferred_of(store))
    return anew


def _with_new_sequence_ids(transaction: Transaction, before: PrivateCatalog, after: PrivateCatalog) -> PrivateCatalog:
    sequences = after.dictionary.sequences
    former = filter(None, map(before.dictionary.sequence_by_id, before.own_sequences))
    ids = {old.id: sequences[old.name].id for old in former if old.name in sequences}
    values = SequenceValues()
    for old_id, upcoming in before.moved_sequences.items():
        values.set(ids.get(old_id, old_id), upcoming)
    transaction.given_values.renumber(ids)
    restarted = {ids[one]: upcoming for one, upcoming in before.restarted.items() if one in ids}
    return replace(after, own_sequences=frozenset(ids.values()), restarted=restarted, sequence_values=values)
