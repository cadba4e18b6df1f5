"""Gives a common type to the operands of a comparison, and to the alternatives of CASE, coalesce() and UNION."""

import re
from collections.abc import Callable, Container, Sequence
from functools import partial
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.sqlite.operands import (
    NUMBERS,
    condition,
    is_nocase,
    kind,
    number,
    plain_text,
    refusal,
    spelling,
)
from exdbsql.shell.importing.sqlite.spellings import TIMES, spellings_of
from exdbsql.shell.importing.sqlite.syntax import fold
from exdbsql.shell.importing.translation.expressions import Node
from exdbsql.shell.importing.translation.templates import build, typed

NO_AFFINITY: Final = "no affinity"
"""Marks a view or a column that SQLite may compare with a constant without converting it to the column's type."""
_NUMBER: Final = re.compile(r"\s*[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?\s*", re.IGNORECASE)
_DAY: Final = re.compile(r"\d{4}-\d\d-\d\d")
_DIGIT_FORMAT: Final = re.compile(r"(%.|\.)+")


def mark_untyped(tree: Node, names: Container[str]) -> None:
    """Marks the references to columns with these folded names."""
    for reference in tree.find_all(exp.Column):
        reference.meta[NO_AFFINITY] = fold(reference.name) in names


def outputs(query: Node, position: int) -> list[Node]:
    """Returns the expressions of an output column, one for each SELECT of a compound query."""
    query = query.unnest()
    if isinstance(query, exp.SetOperation):
        return outputs(query.this, position) + outputs(query.expression, position)
    if not isinstance(query, exp.Select) or position >= len(query.selects):
        raise refusal(query)
    return [query.selects[position].unalias()]


def comparison(node: Node) -> Node:
    """Rewrites a comparison operator, IN or BETWEEN."""
    others = [each for each in node.iter_expressions() if each is not node.this]
    width = len(node.this.expressions) if isinstance(node.this, exp.Tuple) else 1
    for position in range(width):
        operands = []
        for each in (node.this, *others):
            if each.arg_key == "query" or (width > 1 and not isinstance(each, exp.Tuple)):
                operands += outputs(each, position)
            else:
                operands.append(each.expressions[position] if width > 1 else each)
        _compare(node, operands)
    return typed(node, "boolean")


def case(node: Node) -> Node:
    """Rewrites CASE or iif()."""
    if node.arg_key == "ifs":  # a WHEN clause, which its CASE rewrites
        return node
    branches = node.args.get("ifs") or [node]
    if isinstance(node, exp.Case) and node.this:
        _compare(node, [node.this, *(branch.this for branch in branches)])
    else:
        _replace([branch.this for branch in branches], condition)
    results = [*(branch.args["true"] for branch in branches), node.args.get("default"), node.args.get("false")]
    node.type = unify(node, [each for each in results if each])
    return node


def choice(node: Node) -> Node:
    """Rewrites a function that returns one of its arguments. The result has no collation."""
    operands = [each for each in node.iter_expressions() if each.arg_key != "offset"]
    if isinstance(node, exp.Nullif) and any(map(is_nocase, operands)):
        raise refusal(node)
    node.type = unify(node, operands)
    return node


def unify(node: Node, operands: Sequence[Node]) -> Node:
    """Converts operands of `node` in place to one type, and returns that type, or None if all are NULL."""
    operands = [each for each in operands if kind(each) != "null"]
    values = [each for each in operands if not each.is_string]
    constants = [each for each in operands if each.is_string]
    kinds = set(map(kind, operands))
    if not operands:
        return None
    if kinds == {"text"}:
        _replace(operands, plain_text)
        return exp.DataType.build("text")
    alike = len({(kind(each), spelling(each)) for each in values}) == 1
    if alike and all(_is_spelled_like(values[0], each) for each in constants):
        _replace(constants, partial(_constant, kind(values[0])))
        return values[0].type
    if kinds <= {"boolean", *NUMBERS}:
        _replace(operands, number)
        return exp.DataType.build("bigint" if kinds <= {"boolean", "integer"} else "numeric")
    if kinds <= {"text", *TIMES}:
        _replace(operands, plain_text)
        return exp.DataType.build("text")
    raise refusal(node)


def _compare(node: Node, operands: Sequence[Node]) -> None:
    """Applies the affinity and the collation of the first column, as SQLite does."""
    deciding = operands[:1] if isinstance(node, exp.In) and node.expressions else operands
    column = next((each for each in deciding if isinstance(each.unnest(), exp.Column)), None)
    if column and kind(column) in TIMES and any(map(_is_numeric_text, operands)):
        raise refusal(node)  # Beside a date, SQLite reads '2024' as a number, which is less than any text.
    if column and not column.unnest().meta.get(NO_AFFINITY):
        operands = _replace(operands, partial(_with_affinity, kind(column)))
    if column and is_nocase(column) and set(map(kind, operands)) <= {"text", "null"}:
        plain = [each for each in operands if not is_nocase(each) and not each.is_string]
        _replace(plain, lambda each: build("CAST(a AS citext)", "text", a=each))
    else:
        unify(node, operands)


def _is_numeric_text(node: Node) -> bool:
    if isinstance(node, exp.TimeToStr):
        return bool(_DIGIT_FORMAT.fullmatch(node.args["format"].name))
    return bool(node.is_string and _NUMBER.fullmatch(node.name))


def _with_affinity(column_kind: str, node: Node) -> Node:
    if column_kind in ("boolean", *NUMBERS) and node.is_string and _is_numeric_text(node):
        return typed(exp.Literal(this=node.name.strip(), is_string=False), "numeric")
    return plain_text(node) if column_kind == "text" and node.is_int else node


def _is_spelled_like(value: Node, constant: Node) -> bool:
    # As text, a day sorts just before its midnight. That makes no difference to `value >= day` and `value < day`.
    starts_range = isinstance(constant.parent, exp.GTE | exp.LT) and constant.arg_key == "expression"
    if starts_range and kind(value).startswith("timestamp") and _DAY.fullmatch(constant.name):
        return True
    return not constant.name.isdigit() and spelling(value) in spellings_of(kind(value), constant.name)


def _constant(value_kind: str, node: Node) -> Node:
    """Adds the zone to a time, because the session's zone would apply otherwise."""
    if value_kind != "timestamptz" or node.name.endswith(("Z", "+00:00")):
        return node
    return typed(exp.Literal.string(node.name + ("+00" if ":" in node.name else " 00:00+00")), "text")


def _replace(operands: Sequence[Node], conversion: Callable[[Node], Node]) -> list[Node]:
    return [each if (converted := conversion(each)) is each else each.replace(converted) for each in operands]
