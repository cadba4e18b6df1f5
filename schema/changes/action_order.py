"""Chooses the order of the actions of one ALTER TABLE, and groups them into steps.

PostgreSQL runs them in passes: drops, changes of type, new columns, keys, and the rest. So no constraint that is dropped
meets new values, and none that is added meets old ones. A statement that is valid only as written runs in that order.
"""

from collections.abc import Callable, Collection, Sequence

from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import IndexDef, UniqueKey
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements.ddl_statements import AlterTable
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.versioning.overrides import overridable


@overridable
def in_valid_order(statement: AlterTable, apply: Callable[[AlterTable], object]) -> AlterTable:
    """The statement in PostgreSQL's order, unless `apply` accepts only the written one."""
    ordered = in_passes(statement)
    if ordered.actions == statement.actions or (not is_valid(ordered, apply) and is_valid(statement, apply)):
        return statement
    return ordered


def in_passes(statement: AlterTable) -> AlterTable:
    """The statement in PostgreSQL's order. A column that a USING reads is dropped after the changes of type."""
    if len(statement.actions) < 2:
        return statement
    changes = [action for action in statement.actions if isinstance(action, actions.SetType)]
    read = {name for change in changes if change.using for name in referenced_columns(change.using)}
    read -= {change.name for change in changes}
    return replace(statement, actions=tuple(sorted(statement.actions, key=lambda action: _pass_of(action, read))))


@overridable
def in_steps(ordered: Sequence[actions.AlterAction]) -> list[tuple[actions.AlterAction, ...]]:
    """The actions that take effect together: adjacent changes of the types of different columns, or any other alone."""
    steps: list[tuple[actions.AlterAction, ...]] = []
    retyped: set[str] = set()
    for action in ordered:
        if isinstance(action, actions.SetType) and retyped and action.name not in retyped:
            steps[-1] += (action,)
            retyped.add(action.name)
        else:
            steps.append((action,))
            retyped = {action.name} if isinstance(action, actions.SetType) else set()
    return steps


def is_valid(statement: AlterTable, apply: Callable[[AlterTable], object]) -> bool:
    """Whether `apply` accepts the statement."""
    try:
        apply(statement)
    except Error:
        return False
    return True


def _pass_of(action: actions.AlterAction, read: Collection[str]) -> int:
    match action:
        case actions.DropColumn(name=name) if name in read:
            return 2
        case actions.DropColumn() | actions.DropConstraint() | actions.DropIdentity() | actions.DropExpression():
            return 0
        case actions.SetDefault(default=None) | actions.SetNotNull(not_null=False):
            return 0
        case actions.SetType():
            return 1
        case actions.AddColumn() | actions.SetExpression():
            return 3
        case actions.SetNotNull() | actions.UseIndex() | actions.AddConstraint(UniqueKey() | IndexDef()):
            return 4
        case actions.AddConstraint() | actions.SetDefault() | actions.AddIdentity():
            return 5
    return 6
