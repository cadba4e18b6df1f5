"""What a table's definition says of its rows, as functions (:mod:`exdbsql.engine.query.definitions.row_functions`), kept with the table.

The query layer stands on the engine, and compiles these functions for it; so it is imported when the first one is wanted.
"""

from __future__ import annotations

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.definition_compiler import RowFunctions, compiler
from exdbsql.engine.mvcc.table import TableStore


def row_rules(store: TableStore, catalog: Catalog) -> RowFunctions:
    """The functions for rows of a table."""
    definition, kept = store.definition, store.row_functions
    if kept is None or kept[0] is not definition:  # ALTER TABLE may have come while they were compiled
        kept = store.row_functions = definition, compiler().row_functions(definition, catalog)
    found: RowFunctions = kept[1]
    return found
