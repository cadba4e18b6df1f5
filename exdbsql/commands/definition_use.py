"""Tells which statements can run on a node that lags, because they use neither definitions nor rows.

They end transactions, change settings, and inspect or repair the cluster. None of that may wait for the cluster.
"""

from typing import Final

from exdbsql.commands.statement import Independent
from exdbsql.commands.syntax.control import SetVariable, Show, parse_control
from exdbsql.schema.errors import Error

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
