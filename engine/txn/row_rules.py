"""Compiles a table's row constraints and defaults on first use, and caches them in the table."""

from __future__ import annotations

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.definition_compiler import RowFunctions, compiler
from exdbsql.engine.mvcc.tables.table import StoredTable


def row_rules(store: StoredTable, catalog: Catalog) -> RowFunctions:
    """The functions for rows of a table."""
    definition, kept = store.definition, store.row_functions
    if definition.is_temporary:  # Only the dictionary follows the DDL of other sessions.
        definition = catalog.dictionary.table_by_id(definition.id) or definition
    if kept is None or kept[0] is not definition:  # ALTER TABLE may have come while they were compiled
        kept = store.row_functions = definition, compiler().row_functions(definition, catalog)
    found: RowFunctions = kept[1]
    return found
