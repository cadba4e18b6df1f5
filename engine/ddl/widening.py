"""Recognizes the changes of type that keep every value and its order, so that no row needs to be read."""

from collections.abc import Callable
from typing import Final

from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.statements.ddl_actions import SetType
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import parse_declared_type
from exdbsql.schema.types.wider_types import holds_integers, relaxes_limit

Includes = Callable[[SqlType, SqlType], bool]

_EXACT_NODES: Final = (
    nodes.ColumnRef,
    nodes.Logical,
    nodes.Not,
    nodes.IsNull,
    nodes.IsDistinct,
    nodes.Between,
    nodes.InList,
)
_EXACT_OPERATORS: Final = frozenset({"=", "<>", "<", "<=", ">", ">=", "+", "-", "*"})


def keeps_values(old: Column, new: Column, includes: Includes = relaxes_limit) -> bool:
    """Whether each value of `old` is a value of `new`, and compares alike."""
    return (old.collation, old.domain) == (new.collation, new.domain) and includes(new.type, old.type)


def only_widens(action: SetType, old: Column, new: Column, includes: Includes) -> bool:
    """Whether an action gives a column a wider type. A USING may only cast the column, as Django's does."""
    if old.type == new.type or not keeps_values(old, new, includes):
        return False
    if action.using is None:
        return True
    try:
        node = parse_expression(action.using)
        if isinstance(node, nodes.Cast) and includes(parse_declared_type(node.type.text, {}), old.type):
            node = node.operand
    except Error:  # The cast is to a type that is not built in.
        return False
    return isinstance(node, nodes.ColumnRef) and node.parts[-1] == old.name


def becomes_numeric(action: SetType, old: Table, new: Table) -> bool:
    """Whether an action turns the integers of a column into numerics, and so changes no key and no result of a check."""
    in_keys = [name for key in (*old.foreign_keys, old.primary_key) if key is not None for name in key.columns]
    columns = old.column(action.name), new.column(action.name)

    def fits(kind: SqlType, former: SqlType) -> bool:
        """A cast in USING could otherwise give another scale."""
        return holds_integers(kind, former) and (not kind.scale or kind == columns[1].type)

    keeps_checks = all(_keeps_result(check.expression, action.name) for check in old.checks if check.is_valid)
    return action.name not in in_keys and keeps_checks and only_widens(action, *columns, fits)


def _keeps_result(condition: str, column: str) -> bool:
    """Whether a condition has the same result for an integer in a column as for the equal numeric."""
    for node in walk(parse_expression(condition)):
        is_exact = isinstance(node, _EXACT_NODES) or (isinstance(node, nodes.Operation) and node.op in _EXACT_OPERATORS)
        if not is_exact and any(isinstance(one, nodes.ColumnRef) and one.parts[-1] == column for one in walk(node)):
            return False
    return True
