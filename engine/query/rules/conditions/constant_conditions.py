"""Simplifies conditions and sort keys by those of their parts that depend only on parameters and literals.

| Written | Becomes |
|---|---|
| ``$1 IS NULL OR a = $1``, ``$1 IN (0, a)`` | nothing, or ``a = $1`` |
| ``CASE WHEN $1 THEN a = $2 ELSE true END`` | ``a = $2``, or nothing |
| ``a = coalesce($1, a)`` | ``a IS NOT NULL``, or ``a = $1`` |
| ``(a = 1) = $1``, ``(a = 1) IS TRUE`` | ``a = 1``, or ``NOT a = 1`` |
| ``NOT (a > 1 OR b > 2)`` | ``NOT a > 1 AND NOT b > 2`` |
| ``WHERE 1 = 0`` | a one-time filter |
| ``ORDER BY CASE WHEN $1 = 'x' THEN a END`` | ``ORDER BY a``, or no order |

The statement gets one plan variant for each combination of answers. As in PostgreSQL, an operand that a constant makes
needless is not evaluated. A condition may lose the difference between FALSE and NULL, but a value must keep it. The
select list is left alone, because it decides no access path. So is a clause with a locking subquery.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from operator import is_
from typing import Final

from exdbsql.engine.query.binder.value_tests import plain_condition
from exdbsql.engine.query.ir.expressions import (
    Call,
    Case,
    Coalesce,
    Column,
    Compare,
    Const,
    Expr,
    InList,
    IsNull,
    IsTruth,
    Logical,
    Not,
    Param,
    combined,
    conjuncts,
    true,
)
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, Project, Sort, provided_rels, rewrite, used_rels, walk
from exdbsql.engine.query.ir.volatility import gives_the_same, locks_rows
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN

_TRUE: Final = true()
_FALSE: Final = Const(BOOLEAN, False, False)
_PLAIN: Final = frozenset((InList, Call, Column, Const, Param))
_CHOICES: Final = frozenset((Case, Coalesce))


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite WHERE, HAVING, ON and ORDER BY."""
    if all(_changed(statistics, node) is node for node in walk(plan) if type(node) in (Filter, Join, Sort)):
        return plan
    return map_plans(plan, partial(_changed, statistics))


def _changed(statistics: Statistics, node: Plan) -> Plan:
    if isinstance(node, Sort):
        return _sort(node, statistics)
    if not isinstance(node, (Filter, Join)):
        return node
    parts = [simplified(one, statistics) for one in node.conditions]
    if all(map(is_, parts, node.conditions)) or not provided_rels(node) or locks_rows(node.conditions):
        return node
    kept = tuple(one for part in parts for one in conjuncts(part) if one != _TRUE)
    if not kept and isinstance(node, Filter):
        return node.child
    return replace(node, conditions=(_FALSE,) if _FALSE in kept else kept)


@recursive
def simplified(expr: Expr, statistics: Statistics) -> Expr:
    """A condition that is TRUE for the same rows."""
    if isinstance(expr, Const) or (type(expr) is Compare and (type(expr.left), type(expr.right)) == (Column, Param)):
        return expr
    classes = set(map(type, walk(expr)))
    if Column not in classes and (known := statistics.truth(expr)) is not None:
        return _TRUE if known else _FALSE
    if (simpler := plain_condition(expr)) is not expr:
        return simplified(simpler, statistics)
    match expr:
        case Logical():
            return _logical(expr, statistics)
        case Coalesce(args=(arg, Const(value=False))):
            return expr if (inner := simplified(arg, statistics)) is arg else inner
        case Not(arg=Logical(op=op, args=args)) if not all(map(used_rels, args)):
            negated = tuple(map(_negated, args))
            simpler = Logical(BOOLEAN, expr.nullable, "and" if op == "or" else "or", negated)
        case Coalesce(args=(Compare() as test, Const(value=True))):
            simpler = _unless_null(test, statistics) or expr
        case IsTruth(arg=Compare() as test, value=False, negated=True):
            simpler = _unless_null(test, statistics) or expr
        case InList(arg=Param() | Const() | Call(name="cast", args=(Param() | Const(),)) as value, items=items):
            if Column in classes and classes <= _PLAIN and gives_the_same(expr):
                tests = (Compare(BOOLEAN, value.nullable or item.nullable, "==", item, value) for item in items)
                simpler = Logical(BOOLEAN, expr.nullable, "or", (*tests, _FALSE))
        case Compare(op="==" | "<=" | ">=", left=Column() as column) if expr.right == column:
            return IsNull(BOOLEAN, False, column, True) if column.nullable else _TRUE
        case Compare(op="==" | "!=") if expr.left.type == BOOLEAN and (decided := _with_truth(expr, statistics)):
            simpler = decided
        case _ if not classes.isdisjoint(_CHOICES):
            simpler = _value(expr, statistics)
    return expr if simpler is expr else simplified(simpler, statistics)


def _logical(expr: Logical, statistics: Statistics) -> Expr:
    args = []
    for arg in expr.args:
        simpler = simplified(arg, statistics)
        if not isinstance(simpler, Const):
            args.append(simpler)
        elif bool(simpler.value) is (expr.op == "or"):
            return _TRUE if simpler.value else _FALSE
    if len(args) == len(expr.args) and all(map(is_, args, expr.args)):
        return expr
    return combined(expr.op, args) if args else _FALSE if expr.op == "or" else _TRUE


def _negated(expr: Expr) -> Expr:
    if isinstance(expr, Compare) and expr.op == "!=":
        return replace(expr, op="==")
    return expr.arg if isinstance(expr, Not) else Not(BOOLEAN, expr.nullable, expr)


def _with_truth(test: Compare, statistics: Statistics) -> Expr | None:
    """The comparison of a condition with a parameter, with TRUE or FALSE in place of the parameter."""
    side, value = (test.left, test.right) if used_rels(test.left) else (test.right, test.left)
    if isinstance(side, Column) or isinstance(value, Const):
        return None
    if statistics.truth(value):
        return replace(test, left=side, right=_TRUE)
    return replace(test, left=side, right=_FALSE) if statistics.truth(_negated(value)) else None


def _unless_null(test: Compare, statistics: Statistics) -> Expr | None:
    """A condition for "`test` is TRUE or NULL", if it is known whether its operands are NULL."""
    nulls = [_is_null(side, statistics) for side in (test.left, test.right)]
    return _TRUE if True in nulls else None if None in nulls else test


def _is_null(expr: Expr, statistics: Statistics) -> bool | None:
    return statistics.truth(IsNull(BOOLEAN, False, expr, False)) if expr.nullable else False


def _value(expr: Expr, statistics: Statistics) -> Expr:
    """An equal expression in which CASE and COALESCE have lost the branches that are not taken."""
    return rewrite(expr, partial(_chosen, statistics))


@recursive
def _chosen(statistics: Statistics, expr: Expr) -> Expr | None:
    if not isinstance(expr, (Case, Coalesce)):
        return None if isinstance(expr, (Call, Compare)) else expr
    if not used_rels(expr):  # An index can look up its value as it is.
        return expr
    if isinstance(expr, Case):
        for condition, result in (*expr.whens, (_TRUE, expr.default)):
            if (holds := statistics.truth(condition)) is not False:
                return _value(result, statistics) if holds else expr
        return expr
    for arg in expr.args[:-1]:
        if used_rels(arg) or (is_null := _is_null(arg, statistics)) is None:
            return expr
        if not is_null:
            return arg
    return _value(expr.args[-1], statistics)


def _sort(sort: Sort, statistics: Statistics) -> Plan:
    project = sort.child
    if not isinstance(project, Project) or sort.presorted:
        return sort
    exprs = list(project.exprs)
    for key in sort.keys:
        if type(exprs[key.index]) is not Column:
            exprs[key.index] = _value(exprs[key.index], statistics)
    if all(map(is_, exprs, project.exprs)) or locks_rows(project.exprs):
        return sort
    keys = tuple(
        replace(key, nullable=key.nullable and exprs[key.index].nullable)
        for key in sort.keys
        if not isinstance(exprs[key.index], (Const, Param))
    )
    project = replace(project, exprs=tuple(exprs))
    return Sort(project, keys) if keys else project
