"""Finds the sort keys and filters that a batch form can serve (:mod:`exdbsql.engine.query.runtime.batch_forms`)."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr
from exdbsql.engine.query.ir.plan import (
    Filter,
    Join,
    PartitionedAccess,
    Plan,
    Project,
    Scan,
    Sort,
    provided_rels,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import gives_the_same, is_volatile
from exdbsql.engine.query.runtime.batch_forms import BatchForm
from exdbsql.schema.types.sql_types import DOUBLE


class BatchUse(NamedTuple):
    """A sort key or a comparison that is a monotonic function of `distance`.

    Attributes:
        distance: the call, whose arguments are `value` and `operand` in any order.
        value: depends only on the row of `scan`.
        operand: is the same for all rows.
    """

    form: BatchForm
    scan: Scan
    criterion: Expr
    distance: Call
    value: Expr
    operand: Expr


def nearest_of(sort: Sort) -> BatchUse | None:
    """The use of a batch form for the first key of a sort, or None."""
    project = sort.child
    if sort.presorted or not isinstance(project, Project):
        return None
    key = project.exprs[sort.keys[0].index]
    return _use(key, key, _scans(project.child), provided_rels(project.child))


def threshold_of(scan: Scan) -> BatchUse | None:
    """The use of a batch form for a filter of a full scan that compares with a fixed number, or None."""
    if scan.access is None and not (scan.keyed or scan.is_barrier):
        for test in scan.filters:
            if isinstance(test, Compare) and test.op[0] in "<>" and DOUBLE in (test.left.type, test.right.type):
                own = frozenset((scan.rel,))
                varying = [side for side in (test.left, test.right) if not _is_fixed(side, own)]
                if len(varying) == 1 and (found := _use(test, varying[0], [scan], own)) and not used_rels(scan):
                    return found
    return None


def _use(criterion: Expr, varying: Expr, scans: Iterable[Scan], own: frozenset[int]) -> BatchUse | None:
    distance = _varying_part(varying, own)
    if not isinstance(distance, Call):
        return None
    form = next((one for _, one in distance.names if isinstance(one, BatchForm)), None)
    if form is None:
        return None
    value, operand = distance.args if _is_fixed(distance.args[1], own) else reversed(distance.args)
    scan = next((one for one in scans if used_rels(value) == {one.rel}), None)
    if scan is None or not _is_fixed(operand, own) or not _is_immutable(value):
        return None
    return BatchUse(form, scan, criterion, distance, value, operand)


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
            case Scan(keyed=False, is_barrier=False) as scan if not isinstance(scan.access, PartitionedAccess):
                yield scan
            case Filter(child=child) | Join(kind="left", left=child):
                pending.append(child)
            case Join(kind="inner", left=left, right=right):
                pending += (left, right)
