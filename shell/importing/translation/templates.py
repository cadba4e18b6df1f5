"""Builds the typed expressions with which a rewrite replaces a node."""

from functools import cache

import sqlglot
from sqlglot import exp

from exdbsql.shell.importing.translation.expressions import Node


def typed(node: Node, type_name: str) -> Node:
    """Sets the type of a node."""
    node.type = exp.DataType.build(type_name, dialect="postgres")
    return node


def build(template: str, type_name: str, *operands: Node, **named: Node) -> Node:
    """Returns an expression in the target's dialect. Its columns name the operands; a, b and c name the first three."""
    named.update(zip("abc", operands, strict=False))
    root = exp.Paren(this=_parsed(template).copy())
    for column in list(root.find_all(exp.Column)):
        column.replace(enclosed(named[column.name].copy()))
    return typed(enclosed(root.this), type_name)


def enclosed(node: Node) -> Node:
    """Puts an operator in parentheses."""
    return exp.Paren(this=node) if isinstance(node, exp.Binary | exp.Predicate | exp.Not) else node


@cache
def _parsed(template: str) -> Node:
    return sqlglot.parse_one(template, read="postgres")
