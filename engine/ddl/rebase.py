"""Moves a transaction's uncommitted DDL onto definitions that another transaction has committed meanwhile.

The statements are applied to the new dictionary. Table locks have kept the other transaction from the tables that this
one has changed, so their private copies stay. Only the ids of new tables and sequences differ.
"""

from dataclasses import replace

from exdbsql.engine.ddl.ddl_commits import definitions_conflict
from exdbsql.engine.ddl.definition_changes import is_same_table
from exdbsql.engine.ddl.private_catalog import move_writes
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.catalogs import PrivateCatalog
from exdbsql.engine.txn.foreign_keys import foreign_key_graph
from exdbsql.engine.txn.rebuilds import rebuilt
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.engine.txn.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table


def rebase(database: EngineState, transaction: Transaction, catalog: PrivateCatalog) -> None:
    """Give the transaction a catalog that starts from the database's current definitions.

    Raises:
        ProgrammingError: a statement does not fit them.
        ConflictError: another transaction has changed one of the same tables.
    """
    with database.commit_lock:
        base, shared = database.dictionary, database.tables_by_id
    made = base.with_all(step.statement for step in catalog.steps)
    private = {name: store for name, store in catalog.tables.items() if not store.changed_at}
    tables, copied = {}, dict(catalog.copied)
    for name, table in made.tables.items():
        store = private.pop(name, None)
        if store is None and table.id in shared:
            tables[name] = shared[table.id]
        elif (
            store is None
            or (store in copied) != (table.id in shared)
            or not is_same_table(replace(store.definition, id=table.id), table)
        ):
            raise definitions_conflict()
        else:
            tables[name] = _redefined(transaction, store, catalog.dictionary, table, made)
            if store in copied:
                copied[tables[name]] = copied[store]
    kept = {*tables.values(), *catalog.reshaped, *copied.values()}
    if private or any(
        o.store not in kept and o.store.changed_at and transaction.is_shared(o.store) for o in transaction.overlays
    ):
        raise definitions_conflict()
    sequences = catalog.dictionary.sequences
    ids = {
        old.id: made.sequences[name].id
        for name, old in sequences.items()
        if old.id in catalog.own_sequences and name in made.sequences
    }
    values = SequenceValues()
    for old_id, upcoming in catalog.moved_sequences.items():
        values.set(ids.get(old_id, old_id), upcoming)
    transaction.given_values.renumber(ids)
    transaction.catalog = replace(
        catalog,
        base=base,
        dictionary=made,
        tables=tables,
        copied=copied,
        links=foreign_key_graph(made, tables),
        own_sequences=frozenset(ids.values()),
        sequence_values=values,
    )


def _redefined(
    transaction: Transaction, store: TableStore, before: Dictionary, table: Table, made: Dictionary
) -> TableStore:
    """A private table under its new definition. It is rebuilt if another transaction has added an index."""
    store.definition = table
    if before.indexes_of(table.name) == made.indexes_of(table.name):
        return store
    own = transaction.by_table[store].writes if store in transaction.by_table else {}
    anew = rebuilt(store, table, made, {key: row for key, row in store.rows.items() if key not in own}, 0)
    move_writes(transaction, anew, own, None)
    return anew
