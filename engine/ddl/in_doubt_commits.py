"""Restores an in-doubt commit with DDL after a restart, so that its node-local rows await the outcome (R14).

Only the entry decides that outcome. DDL that conflicts with the current definitions may fit again at its position.
"""

from contextlib import suppress
from dataclasses import replace

from exdbsql.engine.ddl.schema_change import prepare_schema_change
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.commits import Changes, DefinitionChange, PreparedCommit
from exdbsql.engine.txn.integrity.foreign_key_checks import Written
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.errors import Error
from exdbsql.schema.model.delta import force_delta
from exdbsql.schema.model.objects.table import Table


def prepare_with_ddl_again(database: EngineState, resolved: ResolvedDdl, written: Written) -> PreparedCommit:
    """Restore the rows and reservations of `prepare_with_ddl`. The caller holds the commit lock.

    Args:
        database: where the outcome is still to come.
        resolved: the DDL.
        written: the transaction's changes to node-local tables, by the ids that it gave them.
    """
    try:
        schema_change = prepare_schema_change(database, resolved, {}, lambda table: False)
    except Error:
        return _despite_conflict(database, resolved, written)
    ids, stores = schema_change.ids, schema_change.stores
    tables = {one: stores[ids.get(one, one)] for one in written if ids.get(one, one) in stores}
    definitions = DefinitionChange(resolved, database.dictionary, schema_change.made, ids.keys())
    prepared = reserved_again(definitions, [(tables[one], written[one]) for one in tables], schema_change.links)
    for one in tables.keys() & ids.keys():  # the entry decides their final ids
        tables[one].definition = replace(tables[one].definition, id=one)
    return prepared


def _despite_conflict(database: EngineState, resolved: ResolvedDdl, written: Written) -> PreparedCommit:
    """Take the tables that the DDL creates or alters from its delta, and the others from the database."""
    delta = resolved.delta
    made = force_delta(database.dictionary, delta)
    own = {write.value.id: write.value for write in delta.writes if write.part == "tables" and write.value is not None}
    local: Changes = []
    for table_id, writes in written.items():
        store = None if table_id in delta.ids else database.tables_by_id.get(table_id)
        if table_id in own:
            committed, store = store, holder_of_rows(own[table_id], store)
            if committed is not None:
                with suppress(Error, KeyError):  # another transaction's index may not fit this definition
                    store = rebuilt(committed, own[table_id], made, {}, 0)
        if store is not None:  # a dropped table cannot return
            local.append((store, writes))
    return reserved_again(DefinitionChange(resolved, database.dictionary, made, delta.ids), local, database.links)


def holder_of_rows(table: Table, committed: StoredTable | None) -> StoredTable:
    """An empty table without indexes, which shares the reservations of its committed version."""
    store = new_table(table, 0)
    if committed is not None:
        store.reserved = committed.reserved
    return store


def reserved_again(definitions: DefinitionChange, local: Changes, links: ForeignKeyGraph) -> PreparedCommit:
    """An in-doubt commit with DDL, which holds its reservations again."""
    prepared = PreparedCommit(WriteSet(0, ()), local, definitions=definitions)
    prepared.reserved_in = commits.reserve(local, prepared, links)
    return prepared
