"""Tells which statements can run on a node that lags, because they use neither definitions nor rows.

They end transactions, change settings, and inspect or repair the cluster. None of that may wait for the cluster.
"""

from typing import Final

from exdbsql.commands.syntax.cluster_syntax import AlterCluster
from exdbsql.commands.syntax.control import (
    Begin,
    Commit,
    Discard,
    Release,
    Rollback,
    RollbackTo,
    SetModes,
    SetSavepoint,
    SetVariable,
    Show,
    parse_control,
)
from exdbsql.commands.syntax.cursor_syntax import Close
from exdbsql.commands.syntax.prepared_syntax import Deallocate
from exdbsql.schema.errors import Error

_INDEPENDENT: Final = (
    AlterCluster,
    Begin,
    Close,
    Commit,
    Deallocate,
    Discard,
    Release,
    Rollback,
    RollbackTo,
    SetModes,
    SetSavepoint,
)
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
    return not isinstance(statement, _INDEPENDENT)
