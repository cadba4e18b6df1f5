"""Recognizes a top-N sort by a function that has a batch form (:mod:`exdbsql.engine.query.runtime.batch_forms`)."""

from collections.abc import Iterator
from typing import NamedTuple

from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, Project, Scan, Sort, provided_rels, used_rels, walk
from exdbsql.engine.query.ir.volatility import gives_the_same, is_volatile
from exdbsql.engine.query.runtime.batch_forms import BatchForm
from exdbsql.schema.types.sql_types import DOUBLE


class Nearest(NamedTuple):
    """A sort whose first key is a monotonic function of `distance`.

    Attributes:
        distance: the call, whose arguments are `value` and `operand` in any order.
        value: depends only on the row of `scan`.
        operand: is the same for all rows.
        tests: the filters of a lone scan that compare a monotonic function of `distance` with a fixed number.
    """

    form: BatchForm
    scan: Scan
    distance: Call
    value: Expr
    operand: Expr
    tests: tuple[Compare, ...]


def nearest_of(sort: Sort) -> Nearest | None:
    """The parts of such a sort, or None."""
    project = sort.child
    if sort.presorted or not isinstance(project, Project):
        return None
    own = provided_rels(project.child)
    distance = _varying_part(project.exprs[sort.keys[0].index], own)
    if not isinstance(distance, Call):
        return None
    form = next((one for _, one in distance.names if isinstance(one, BatchForm)), None)
    if form is None:
        return None
    value, operand = distance.args if _is_fixed(distance.args[1], own) else reversed(distance.args)
    scan = next((one for one in _scans(project.child) if used_rels(value) == {one.rel}), None)
    if scan is None or not _is_fixed(operand, own) or not _is_immutable(value):
        return None
    comparisons = [one for one in scan.filters if isinstance(one, Compare) and one.op not in ("==", "!=")]
    tests = [
        one
        for one in (comparisons if scan is project.child else ())
        if any(_varying_part(a, own) == distance and _is_fixed(b, own) for a, b in _both_ways(one.left, one.right))
    ]
    return Nearest(form, scan, distance, value, operand, tuple(tests))


def _both_ways(left: Expr, right: Expr) -> tuple[tuple[Expr, Expr], ...]:
    return (left, right), (right, left)


def _varying_part(expr: Expr, own: frozenset[int]) -> Expr:
    """An expression without the negations, sums and products with fixed numbers around it."""
    while isinstance(expr, Call) and expr.name in ("+", "-", "*") and expr.type == DOUBLE and expr.routine is None:
        varying = [arg for arg in expr.args if not _is_fixed(arg, own)]
        if len(varying) != 1:
            break
        expr = varying[0]
    return expr


def _is_fixed(expr: Expr, own: frozenset[int]) -> bool:
    return own.isdisjoint(used_rels(expr)) and not is_volatile(expr)


def _is_immutable(expr: Expr) -> bool:
    parts = [part for part in walk(expr) if isinstance(part, Expr)]
    calls = [part for part in parts if not isinstance(part, (Column, Const))]
    return all(isinstance(call, Call) and call.volatility == "immutable" for call in calls) and gives_the_same(expr)


def _scans(plan: Plan) -> Iterator[Scan]:
    """The scans whose stored rows reach the end of a stream."""
    pending = [plan]
    while pending:
        match pending.pop():
            case Scan(keyed=False) as scan:
                yield scan
            case Filter(child=child) | Join(kind="left", left=child):
                pending.append(child)
            case Join(kind="inner", left=left, right=right):
                pending += (left, right)
