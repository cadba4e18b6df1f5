"""Spells out the conversions that MySQL applies to operands."""

import re
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.translation.expressions import Node, UntranslatableError
from exdbsql.shell.importing.translation.templates import build

# These types exist only during translation. They mark text that MySQL compares by code point, and sorts by position.
EXACT_TEXT: Final = "name"
ENUM_TEXT: Final = "bpchar"

_TYPE: Final = exp.DataType.Type


def has_type(node: Node, *types: object) -> bool:
    """Whether the value of a node has one of sqlglot's types."""
    return node.type is not None and node.type.this in types


def is_boolean(node: Node) -> bool:
    """Whether the value is a boolean in the target. In MySQL, it is 0 or 1."""
    return has_type(node, _TYPE.BOOLEAN)


def is_text(node: Node) -> bool:
    """Whether the value is text."""
    return has_type(node, *exp.DataType.TEXT_TYPES, _TYPE.BPCHAR)


def is_integer(node: Node) -> bool:
    """Whether the value is an integer."""
    return has_type(node, *exp.DataType.INTEGER_TYPES) and not has_type(node, _TYPE.BIT)


def is_float(node: Node) -> bool:
    """Whether the value is a floating-point number."""
    return has_type(node, _TYPE.FLOAT, _TYPE.DOUBLE)


def scale(node: Node) -> int:
    """Returns the number of decimal places of an exact number."""
    if is_integer(node) or isinstance(node, exp.Null):
        return 0
    if has_type(node, _TYPE.DECIMAL) and node.type.expressions:
        return sum(int(each.name) for each in node.type.expressions[1:])
    raise UntranslatableError(f"the precision of {node.sql('postgres')} is not known")


def decimal(places: int) -> str:
    """Returns MySQL's widest decimal type with that scale."""
    return f"numeric(65, {min(places, 30)})"


def as_number(node: Node) -> Node:
    """Converts an operand of arithmetic."""
    if is_boolean(node):
        return build("CAST(a AS int)", "int", node)
    if node.is_string and re.fullmatch(r"-?\d+(\.\d+)?", node.name):
        return build("CAST(a AS double precision)", "double precision", node)
    if is_text(node) or has_type(node, *exp.DataType.TEMPORAL_TYPES, _TYPE.INTERVAL, _TYPE.JSONB, _TYPE.BIT):
        raise UntranslatableError(f"it uses {node.sql('postgres')} as a number")
    return build("CAST(a AS double precision)", "double precision", node) if has_type(node, _TYPE.FLOAT) else node


def as_condition(node: Node) -> Node:
    """Converts a condition."""
    return node if is_boolean(node) else build("a <> 0", "boolean", as_number(node))


def as_text(node: Node) -> Node:
    """Converts an operand of a string function."""
    if is_text(node) or isinstance(node, exp.Null):
        return node
    if has_type(node, _TYPE.DATE):
        return build("to_char(a, 'YYYY-MM-DD')", "text", node)
    if has_type(node, _TYPE.DECIMAL):
        return build(f"CAST(CAST(a AS {decimal(scale(node))}) AS text)", "text", node)
    if is_boolean(node) or is_integer(node) or has_type(node, _TYPE.UUID):
        return build("CAST(a AS text)", "text", as_number(node))
    raise UntranslatableError(f"it uses {node.sql('postgres')} as text")


def as_moment(node: Node) -> Node:
    """Converts an operand of a date function."""
    if node.is_string:
        type_name = "timestamp" if ":" in node.name else "date"
        return build(f"CAST(a AS {type_name})", type_name, node)
    if not has_type(node, *exp.DataType.TEMPORAL_TYPES):
        raise UntranslatableError(f"it uses {node.sql('postgres')} as a date")
    return node
