"""Moves a transaction's uncommitted DDL onto definitions that another transaction has committed meanwhile.

The statements are applied to the new dictionary. Table locks have kept the other transaction from the tables that this
one has changed, so their private copies stay. Only the ids of new tables and sequences differ.
"""

from dataclasses import replace

from exdbsql.engine.ddl.altered_rows import move_writes
from exdbsql.engine.ddl.ddl_commits import definitions_conflict
from exdbsql.engine.ddl.definition_changes import is_same_table
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.catalogs import PrivateCatalog
from exdbsql.engine.txn.foreign_keys import relinked
from exdbsql.engine.txn.rebuilds import rebuilt
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.engine.txn.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table


def rebase(database: EngineState, transaction: Transaction, catalog: PrivateCatalog) -> None:
    """Give the transaction a catalog that starts from the database's current definitions.

    Raises:
        ProgrammingError: a statement does not fit them.
        ConflictError: another transaction has changed one of the same tables.
    """
    with database.commit_lock:
        base, shared, links = database.dictionary, database.tables_by_id, database.links
    made = base.with_all(catalog.steps)
    changed = changed_tables(base, made)
    tables = _own_tables(catalog, made, shared)
    if any(old is None and new is not None and new.id not in tables for old, new in changed) or any(
        old and new and new.id not in tables and shared[new.id] is not catalog.shared.get(new.id)
        for old, new in changed
    ):
        raise definitions_conflict()
    for overlay in transaction.overlays:
        store = overlay.store
        if store.dropped and transaction.is_shared(store) and store not in catalog.reshaped:
            raise definitions_conflict()
    own, altered = {}, dict(catalog.altered)
    for table, store in tables.values():
        store.definition = table
        own[table.id] = store
        if catalog.dictionary.indexes_of(table.name) != made.indexes_of(table.name):
            own[table.id] = _with_indexes(transaction, catalog.filled(table.id) if table.id in altered else store, made)
            if table.id in altered:
                altered[table.id] = replace(altered[table.id], store=own[table.id])
                altered[table.id].is_filled = True
    after = replace(catalog, base=base, dictionary=made, shared=shared, own=own, altered=altered)
    touched = {table.id for pair in changed for table in pair if table is not None} | own.keys()
    graph = relinked(links, made, [(shared.get(one), made.table_by_id(one)) for one in touched], after.store_of)
    transaction.catalog = _with_new_sequence_ids(transaction, catalog, replace(after, graph=graph))


def _own_tables(
    catalog: PrivateCatalog, made: Dictionary, shared: dict[int, TableStore]
) -> dict[int, tuple[Table, TableStore]]:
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


def _with_indexes(transaction: Transaction, store: TableStore, made: Dictionary) -> TableStore:
    """A copy of a private table to which another transaction has added an index."""
    own = transaction.by_table[store].writes if store in transaction.by_table else {}
    anew = rebuilt(store, store.definition, made, store.rows_at(writes=dict.fromkeys(own)), 0)
    move_writes(transaction, anew, own, None)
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
