"""Finds committed rows that do not fit a functional index under this node's outside data.

Such rows were accepted by another node, or before the data changed. They stay in their table.
"""

from collections.abc import Iterable
from dataclasses import replace

from exdbsql.engine.builds.builder import Builds
from exdbsql.engine.ddl.definitions import SchemaChange, install_schema_change
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.inverted_index import COMPANION
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import verify_rows
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import IndexDef
from exdbsql.schema.threads.decimal_context import in_own_context


def review_table(database: EngineState, store: StoredTable, rows: Iterable[Row | None] | None = None) -> None:
    """Warn of conflicts of these published rows, or of all. Stop the use of an index that lacks a row.

    The caller holds the commit lock.
    """
    for index in store.functional_indexes:
        if index.is_constraint and "conflicts" not in index.warnings and index.has_conflicts(rows):
            index.warn_of_conflicts()
        if index.warn_of_failure():
            _outdate_plans(database)


def review_tables(database: EngineState) -> None:
    """Call `review_table` for all rows."""
    for store in database.tables.values():
        review_table(database, store)


@in_own_context
def reindex(
    database: EngineState, store: StoredTable, definition: IndexDef, dictionary: Dictionary, own: Writes
) -> None:
    """Compute the keys of a functional index again, and let queries use it if all rows fit.

    `own` has the caller's uncommitted writes. The entries of a usable index are right, so they are not replaced.

    Raises:
        IntegrityError, DataError: a row does not fit.
    """
    indexes = [index for index in store.functional_indexes if index.name.removesuffix(COMPANION) == definition.name]
    if not indexes:
        return
    with database.commit_lock:
        rows = store.rows_at(writes=own)
    verify_rows(store.definition, rows, [definition], dictionary, Builds())
    with database.commit_lock:
        for index in indexes:
            index.warnings.clear()
            if not index.is_usable:
                index.failure = None
                store.storage.rebuild_index(index)
                index.is_usable = index.failure is None
                _outdate_plans(database)


def _outdate_plans(database: EngineState) -> None:
    """Plans are checked again when the dictionary is another object."""
    change = SchemaChange(replace(database.dictionary), database.tables_by_id, [])
    change.link(database)
    install_schema_change(database, change)
