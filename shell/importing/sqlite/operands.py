"""Converts operands as SQLite does implicitly. It has no booleans, and its dates are text."""

import re
from functools import cache
from typing import Final

import sqlglot
from sqlglot import exp

from exdbsql.shell.importing.translation.expressions import Node, UntranslatableError

_KINDS: Final = {
    "boolean": "bool",
    "integer": r"(big|small)?int(eger|\d)?$",
    "real": "double|real|float",
    "decimal": "decimal|numeric",
    "text": "text|varchar|char|citext",
    "date": "date$",
    "timestamptz": "timestamptz",
    "timestamp": "timestamp",
    "time": "time",
    "json": "json",
    "blob": "bytea",
    "uuid": "uuid",
}
NUMBERS: Final = ("integer", "decimal", "real")


def kind_of_type(name: str) -> str:
    """Returns the family of a type."""
    return next((found for found, pattern in _KINDS.items() if re.match(pattern, name.lower())), "unknown")


def kind(node: Node) -> str:
    """Returns the family of an expression's type."""
    if isinstance(node, exp.Null):
        return "null"
    return kind_of_type(node.type.sql("postgres")) if node.type else "unknown"


def typed(node: Node, type_name: str) -> Node:
    """Sets the type of a node."""
    node.type = exp.DataType.build(type_name, dialect="postgres")
    return node


@cache
def _parsed(template: str) -> Node:
    return sqlglot.parse_one(template, read="postgres")


def build(template: str, type_name: str, **operands: Node) -> Node:
    """Returns an expression of the target's dialect, with the operands in place of the columns of their names."""
    tree = _parsed(template).copy()
    for place in list(tree.find_all(exp.Column)):
        operand = operands[place.name].copy()
        place.replace(exp.Paren(this=operand) if isinstance(operand, exp.Binary) else operand)
    return typed(tree, type_name)


def refusal(node: Node) -> UntranslatableError:
    """Returns the error for a construct that could give other answers in the target."""
    return UntranslatableError(f"{node.sql()[:60]} has no translation with the same meaning")


def condition(node: Node) -> Node:
    """Returns an operand as a boolean."""
    return build("(a <> 0)", "boolean", a=node) if kind(node) in NUMBERS else node


def number(node: Node) -> Node:
    """Returns an operand as a number."""
    if kind(node) == "boolean":
        return build("CAST(a AS int)", "bigint", a=node)
    if kind(node) not in (*NUMBERS, "null"):
        raise UntranslatableError(f"it computes with {node.sql()[:60]}, which is not known to be a number")
    return node


def text(node: Node) -> Node:
    """Returns an operand as text. SQLite prints fractions and stores times in other forms than the target."""
    if kind(node) in ("text", "null"):
        return node
    if kind(node) in ("integer", "boolean"):
        return build("CAST(a AS text)", "text", a=number(node))
    if kind(node) == "date":
        return build("to_char(a, 'YYYY-MM-DD')", "text", a=node)
    raise UntranslatableError(f"it uses {node.sql()[:60]} as text, which the target may print differently")


def assigned(type_name: str, node: Node) -> Node:
    """Returns an expression as the value of a column of this type."""
    wanted = kind_of_type(type_name)
    if wanted == "boolean":
        return exp.Boolean(this=node.to_py() != 0) if node.is_int else condition(node)
    if wanted == "blob" and node.is_string:
        return exp.Literal.string("\\x" + node.name.encode().hex())
    if wanted in ("date", "time", "timestamp", "timestamptz") and isinstance(node, exp.TimeToStr):
        if wanted == "timestamptz":
            return build("CAST(a AS timestamp) AT TIME ZONE 'UTC'", wanted, a=node)
        return build(f"CAST(a AS {wanted})", wanted, a=node)
    if isinstance(node, exp.Literal):
        return node
    return number(node) if wanted in NUMBERS else text(node) if wanted == "text" else node
