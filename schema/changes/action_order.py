"""Chooses the order of the actions of one ALTER TABLE.

PostgreSQL runs them in passes: drops, changes of type, new columns, keys, and the rest. exdbsql runs them as
written, so that order stays wherever it is valid.
"""

from collections.abc import Callable

from exdbsql.schema.base.copies import replace
from exdbsql.schema.base.overrides import overridable
from exdbsql.schema.errors import Error
from exdbsql.schema.model import ddl_actions as actions
from exdbsql.schema.model.ddl_statements import AlterTable
from exdbsql.schema.model.table import UniqueKey


@overridable
def in_valid_order(statement: AlterTable, apply: Callable[[AlterTable], object]) -> AlterTable:
    """The statement in PostgreSQL's order if `apply` accepts only that one, and otherwise the statement itself."""
    ordered = replace(statement, actions=tuple(sorted(statement.actions, key=_pass_of)))
    if ordered.actions == statement.actions or _is_valid(statement, apply) or not _is_valid(ordered, apply):
        return statement
    return ordered


def _is_valid(statement: AlterTable, apply: Callable[[AlterTable], object]) -> bool:
    try:
        apply(statement)
    except Error:
        return False
    return True


def _pass_of(action: actions.AlterAction) -> int:
    match action:
        case actions.DropColumn() | actions.DropConstraint() | actions.DropIdentity() | actions.DropExpression():
            return 0
        case actions.SetDefault(default=None) | actions.SetNotNull(not_null=False):
            return 0
        case actions.SetType():
            return 1
        case actions.AddColumn():
            return 2
        case actions.SetNotNull() | actions.UseIndex() | actions.AddConstraint(UniqueKey()):
            return 3
        case actions.AddConstraint() | actions.SetDefault() | actions.AddIdentity():
            return 4
    return 5
