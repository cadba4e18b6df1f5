"""Prints expressions for EXPLAIN, as SQL with parameters as ``$n``."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import (
    Accumulator,
    Call,
    Case,
    Clock,
    Coalesce,
    Column,
    Compare,
    Const,
    Exists,
    Expr,
    Fold,
    HasMatch,
    InArray,
    InList,
    InSubquery,
    IsDistinct,
    IsNull,
    IsTruth,
    Logical,
    Not,
    Param,
    ParamList,
    Quantified,
    RowSubquery,
    ScalarSubquery,
)
from exdbsql.engine.query.ir.plan import Project
from exdbsql.schema.threads.recursion import recursive

ACCUMULATOR: Final = "\0"
"""Marks where a step of a `Fold` uses the previous result. No SQL text contains it."""


def show_all(conditions: Sequence[Expr]) -> str:
    """The AND of conditions."""
    return " AND ".join(map(show, conditions))


def show_equal(left: Sequence[Expr], right: Sequence[Expr]) -> str:
    """The AND of pairwise equalities."""
    return " AND ".join(f"{show(a)} = {show(b)}" for a, b in zip(left, right, strict=True))


def _constant(expr: Const) -> str:
    """A constant as SQL."""
    if expr.value is None:
        return "NULL"
    text = str(expr.value) if expr.type is None or isinstance(expr.value, str) else expr.type.format(expr.value)
    if isinstance(expr.value, (bool, int, float, Decimal)):
        return {"t": "true", "f": "false"}[text] if isinstance(expr.value, bool) else text
    return "'" + text.replace("'", "''") + "'"


def _show_chain(expr: Fold) -> str:
    if len(expr.steps) == 1:  # an operand that is evaluated once
        return f"({show(expr.steps[0]).replace(ACCUMULATOR, 'x')} WITH x = {show(expr.first)})"
    parts = [show(expr.first)]
    for step in expr.steps:
        before, _, after = show(step).removeprefix("(").removesuffix(")").partition(ACCUMULATOR)
        parts = [before, *parts, after] if before else [*parts, after]
    return f"({''.join(parts)})"


@recursive
def show(expr: Any) -> str:
    """An expression as text for people."""
    match expr:
        case Column():
            return str(expr.name)
        case ParamList():
            return f"{expr.count} value{'s' * (expr.count > 1)}"
        case Param():
            return f"${expr.slot + 1}"
        case Const():
            return _constant(expr)
        case Call(args=()):
            return f"{expr.name}()"
        case Call(name="cast" | "behind barrier", args=(arg,)):
            return show(arg)
        case Call(name="LIKE" | "ILIKE", args=(left, right)):
            return f"{show(left)} {expr.name} {show(right)}"
        case Call():
            operator = expr.routine is None and not expr.name.isidentifier() and len(expr.args) == 2
            shown = [show(a) for a in expr.args]
            return f"({shown[0]} {expr.name} {shown[1]})" if operator else f"{expr.name}({', '.join(shown)})"
        case Compare():
            op = {"==": "=", "!=": "<>"}.get(expr.op, expr.op)
            return f"{show(expr.left)} {op} {show(expr.right)}"
        case Accumulator():
            return ACCUMULATOR
        case Fold():
            return _show_chain(expr)
        case Logical():
            return "(" + f" {expr.op.upper()} ".join(map(show, expr.args)) + ")"
        case Not():
            return f"NOT ({show(expr.arg)})"
        case IsNull():
            return f"{show(expr.arg)} IS {'NOT ' if expr.negated else ''}NULL"
        case IsTruth():
            return f"{show(expr.arg)} IS {'NOT ' if expr.negated else ''}{str(expr.value).upper()}"
        case IsDistinct():
            return f"{show(expr.left)} IS {'NOT ' if expr.negated else ''}DISTINCT FROM {show(expr.right)}"
        case InList():
            return f"{show(expr.arg)} IN ({', '.join(map(show, expr.items))})"
        case InArray():
            return f"{show(expr.arg)} = ANY ({show(expr.array)})"
        case Case():
            whens = " ".join(f"WHEN {show(w)} THEN {show(r)}" for w, r in expr.whens)
            return f"CASE {whens} ELSE {show(expr.default)} END"
        case Coalesce():
            return f"coalesce({', '.join(map(show, expr.args))})"
        case Clock():
            return "now()" if expr.variable == "transaction_start" else "statement_timestamp()"
        case ScalarSubquery() | RowSubquery():
            return "(subquery)"
        case Exists():
            return "EXISTS (subquery)"
        case HasMatch(args=wanted, plan=Project(exprs=keys)):
            return f"EXISTS (hashed subquery: {show_equal(keys, wanted)})"
        case InSubquery() | HasMatch():
            args = ", ".join(map(show, expr.args))
            return f"{args if len(expr.args) == 1 else f'({args})'} IN (subquery)"
        case Quantified():
            return f"{show(expr.arg)} {expr.op} {'ALL' if expr.every else 'ANY'} (subquery)"
    return str(expr)
