"""Removes tests from an expression that its inputs make needless: for NULL, for signs and for overflow.

The binder knows only the types of variables. The compiler also knows which of them are never NULL or never negative.
It first assumes that no variable is NULL or negative, and starts again when an assignment disproves that.
"""

from collections.abc import Container
from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BIGINT, DOUBLE, INTEGER, SMALLINT

_ARITHMETIC: Final = frozenset({"+", "-", "*", "/", "%", "cast", "abs", "sqrt"})
_INTEGERS: Final = (SMALLINT, INTEGER, BIGINT)
_SAFE_EXPONENT: Final = 300


class Narrowed(NamedTuple):
    """An expression. If it is an integer, its values are between `low` and `high`."""

    expr: Expr
    low: int = -1
    high: int = -1


@recursive
def narrowed(expr: Expr, unsigned: Container[int]) -> Narrowed:
    """Simplify an expression whose inputs at the positions `unsigned` are never negative."""
    low, high = (expr.type and expr.type.integer_range) or (-1, -1)
    match expr:
        case Const(value=None):
            return Narrowed(expr, 0, 0)
        case Const(value=int(value)):
            return Narrowed(expr, value, value)
        case Column():
            return Narrowed(expr, 0 if expr.index in unsigned else low, high)
        case Compare():
            left, right = narrowed(expr.left, unsigned).expr, narrowed(expr.right, unsigned).expr
            return Narrowed(replace(expr, left=left, right=right, nullable=left.nullable or right.nullable))
        case Call(name="cast", args=(Const(value=Decimal() as number),)) if expr.type == DOUBLE:
            if number.is_finite() and abs(number.adjusted()) < _SAFE_EXPONENT:
                return Narrowed(Const(DOUBLE, False, float(number)))
        case Call(strict=True) if expr.name in _ARITHMETIC and all(e.known_type.is_numeric for e in (expr, *expr.args)):
            args = [narrowed(arg, unsigned) for arg in expr.args]
            call = replace(expr, args=tuple(arg.expr for arg in args), nullable=any(arg.expr.nullable for arg in args))
            is_exact = all(part.type in _INTEGERS for part in (expr, *expr.args))
            return _checked(*_integer_operation(call, *args), low, high) if is_exact else Narrowed(call, low, high)
    return Narrowed(rewrite(expr, partial(_part, expr, unsigned)), low, high)


def _part(whole: Expr, unsigned: Container[int], expr: Expr) -> Expr | None:
    return None if expr is whole else narrowed(expr, unsigned).expr


def _integer_operation(call: Call, a: Narrowed, b: Narrowed | None = None) -> tuple[Call, int, int]:
    """The call, and the bounds of its result before the check for overflow."""
    if b is None:
        if call.name == "abs":
            return call, 0, max(a.high, -a.low)
        return (call, -a.high, -a.low) if call.name == "-" else (call, a.low, a.high)
    if call.name == "+":
        return call, a.low + b.low, a.high + b.high
    if call.name == "-":
        return call, a.low - b.high, a.high - b.low
    if call.name == "*":
        products = [x * y for x in (a.low, a.high) for y in (b.low, b.high)]
        return call, min(products), max(products)
    if b.low > 0:
        operation = "{0} // {1}" if call.name == "/" else "{0} % {1}"
        call = replace(
            call, template=f"({operation})" if a.low >= 0 else f"({operation} if {{0}} >= 0 else -(-{operation}))"
        )
    if call.name == "/" and b.low < 0:
        return call, -max(a.high, -a.low), max(a.high, -a.low)
    return call, min(a.low, 0), max(a.high, 0)


def _checked(call: Call, low: int, high: int, least: int, most: int) -> Narrowed:
    """Test only the ends of the type's range that the result can pass."""
    tests = [f"<= {most}"] * (high > most) + [f">= {least}"] * (low < least)
    template, names = call.template, call.names
    if tests:
        template = f"(exact if (exact := {template}) {' and exact '.join(tests)} else out_of_range(kind))"
        names += (("kind", call.known_type.name),)
    return Narrowed(replace(call, template=template, names=names, checked=False), max(low, least), min(high, most))
