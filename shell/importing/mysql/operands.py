"""Classifies operands, and spells out the conversions that MySQL applies to them."""

import re
from operator import add
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.translation.expressions import Node, UntranslatableError
from exdbsql.shell.importing.translation.templates import build, enclosed

# During translation, otherwise unused types record how MySQL compares text. Plain text is case-insensitive.
EXACT_TEXT: Final = "name"  # case-sensitive
ENUM_TEXT: Final = "bpchar"  # sorted by the position of the label
EXACT_ENUM_TEXT: Final = "char"  # both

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


def is_exact(node: Node) -> bool:
    """Whether the value is text with a case-sensitive collation."""
    return has_type(node, _TYPE.NAME, _TYPE.CHAR)


def is_enum(node: Node) -> bool:
    """Whether the value is an enum or a set."""
    return has_type(node, _TYPE.BPCHAR, _TYPE.CHAR)


def ignores_case(operands: list[Node]) -> bool:
    """Whether MySQL compares the operands as case-insensitive text."""
    values = [each for each in operands if not isinstance(each, exp.Null)]
    return bool(values) and all(is_text(each) and not is_exact(each) for each in values)


def output_columns(query: Node) -> list[list[Node]]:
    """Returns the expressions of each output column. A set operation has one for each branch."""
    query = query.unnest()
    if isinstance(query, exp.SetOperation):
        return list(map(add, output_columns(query.left), output_columns(query.right)))
    return [[each.unalias()] for each in query.selects]


def sort_key(ordered: Node) -> Node:
    """Returns the expression of an item of ORDER BY, which may name an output column."""
    key, query = ordered.this, ordered.parent.parent
    if isinstance(key, exp.Column) and not key.table and isinstance(query, exp.Query):
        return next((each.unalias() for each in query.selects if each.alias == key.name), key)
    return key


def sorts_distinct_values(order: Node) -> bool:
    """Whether the arguments of an aggregate have the form ``DISTINCT x ORDER BY x``."""
    return isinstance(order.this, exp.Distinct) and order.this.expressions == [each.this for each in order.expressions]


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


def by_code_point(node: Node) -> Node:
    """Converts an operand that must not have the collation of its column."""
    text = as_text(node)
    result = exp.Paren(this=exp.Collate(this=enclosed(text.copy()), expression=exp.var('"C"')))
    result.type = text.type
    return result


def as_moment(node: Node) -> Node:
    """Converts an operand of a date function."""
    if node.is_string:
        type_name = "timestamp" if ":" in node.name else "date"
        return build(f"CAST(a AS {type_name})", type_name, node)
    if not has_type(node, *exp.DataType.TEMPORAL_TYPES):
        raise UntranslatableError(f"it uses {node.sql('postgres')} as a date")
    return node
