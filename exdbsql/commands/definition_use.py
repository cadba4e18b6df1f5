"""Tells which statements can run on a node that lags, because they use neither definitions nor rows.

They end transactions, change settings, and inspect or repair the cluster. None of that may wait for the cluster.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.commands.statement import Independent
from exdbsql.commands.syntax.control import LockTables, SetVariable, Show, Truncate, parse_control
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.commands.syntax.cursor_syntax import Declare, Fetch
from exdbsql.commands.syntax.prepared_syntax import Execute
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import REPLICATED

_SHOWN_DEFINITIONS: Final = frozenset({"tables", "columns", "indexes", "index", "create"})
_ROLE_SETTINGS: Final = frozenset({"role", "session_authorization"})


def uses_definitions(sql: str) -> bool:
    """Whether a statement may use definitions, roles or rows. A malformed statement is assumed to."""
    try:
        statement = parse_control(sql)
    except Error:
        return True
    if isinstance(statement, Show):
        return statement.words[0] in _SHOWN_DEFINITIONS
    if isinstance(statement, SetVariable):
        return statement.name in _ROLE_SETTINGS
    return not isinstance(statement, Independent)


def is_node_local_utility(statement: object, catalog: Catalog) -> bool:
    """Whether a utility statement names only node-local tables, or only runs a plan, which decides for itself."""
    match statement:
        case Copy(table=table) if table:
            names: Sequence[str] = (table,)
        case Truncate(tables=tables, cascade=False):
            names = tables
        case LockTables(tables=spelled):
            names = [name for name, _ in spelled]
        case _:
            return isinstance(statement, (Declare, Fetch, Execute))
    return all(name in catalog.tables and catalog.tables[name].kind is not REPLICATED for name in names)
