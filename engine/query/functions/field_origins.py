"""Matches the fields of two versions of a row type.

Fields have no IDs. The DDL that the running routines have executed shows what has become of each one. After any other
DDL only the names are known, which cannot tell a renamed field from a dropped and an added one.
"""

from collections.abc import Iterable, Iterator

from exdbsql.schema.model.statements.ddl_actions import DropColumn, RenameColumn, SetType
from exdbsql.schema.model.statements.ddl_statements import (
    AlterTable,
    AlterType,
    AlterView,
    ChangeAttributes,
    DdlStatement,
)
from exdbsql.schema.types.composite_types import Composite

Origins = list[tuple[int, bool] | None]
"""For each field, its former position and whether a cast is known to convert its values. None marks a new field."""


def origins(
    old: Composite, new: Composite, steps: Iterable[tuple[Composite, DdlStatement, Composite]]
) -> Origins | None:
    """The origins of the fields of `new`, or None if they are unknown.

    `steps` are statements with the versions before and after them, latest first. Some may have been rolled back.
    """
    found: Origins = [(at, True) for at in range(len(new.members))]
    for before, statement, after in steps:
        if new == old:
            break
        if after == new != before:
            found, new = _composed(list(_of_step(before, statement, after)), found), before
    if new == old:
        return found
    former, names = old.shape.names, new.shape.names
    if names[: len(former)] != former and names != tuple(name for name in former if name in names):
        return None
    return _composed([(former.index(name), False) if name in former else None for name in names], found)


def _composed(first: Origins, second: Origins) -> Origins:
    return [(early[0], early[1] and late[1]) if late and (early := first[late[0]]) else None for late in second]


def _of_step(before: Composite, statement: DdlStatement, after: Composite) -> Iterator[tuple[int, bool] | None]:
    positions, computed = {name: at for at, name in enumerate(before.shape.names)}, set()
    for action in _actions(statement):
        match action:
            case RenameColumn() if action.name in positions and action.name not in after.shape.names:
                positions[action.new_name] = positions[action.name]
            case DropColumn() if before.shape.names != after.shape.names:
                positions.pop(action.name, None)
            case SetType() if action.using is not None:
                computed.add(action.name)
    return ((positions[name], name not in computed) if name in positions else None for name in after.shape.names)


def _actions(statement: DdlStatement) -> Iterable[object]:
    match statement:
        case AlterTable(actions=actions):
            return actions
        case AlterType(action=ChangeAttributes(changes=changes)):
            return (RenameColumn(one.name, one.new.name) if one.new else DropColumn(one.name) for one in changes)
        case AlterView(column=(name, new_name)):
            return [RenameColumn(name, new_name)]
    return ()
