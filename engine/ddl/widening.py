"""Recognizes the changes of type that keep every value and its order, so that no row needs to be read."""

from exdbsql.schema.errors import Error
from exdbsql.schema.model.ddl_actions import SetType
from exdbsql.schema.model.table import Column
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import parse_declared_type


def keeps_values(old: Column, new: Column) -> bool:
    """Whether each value of `old` is a value of `new`, and compares alike."""
    return (old.collation, old.domain) == (new.collation, new.domain) and _includes(new.type, old.type)


def only_widens(action: SetType, old: Column, new: Column) -> bool:
    """Whether an action gives a column a wider type. A USING may only cast the column, as Django's does."""
    if old.type == new.type or not keeps_values(old, new):
        return False
    if action.using is None:
        return True
    try:
        node = parse_expression(action.using)
        if isinstance(node, nodes.Cast) and _includes(parse_declared_type(node.type.text, {}), old.type):
            node = node.operand
    except Error:  # The cast is to a type that is not built in.
        return False
    return isinstance(node, nodes.ColumnRef) and node.parts[-1] == old.name


def _includes(new: SqlType, old: SqlType) -> bool:
    if {old.name, new.name} <= {"character varying", "text"}:
        return _is_within(old.length, new.length)
    if old.name == new.name == "numeric":
        return new.precision is None or (old.scale == new.scale and _is_within(old.precision, new.precision))
    return old == new


def _is_within(limit: int | None, other: int | None) -> bool:
    return other is None or (limit is not None and limit <= other)
