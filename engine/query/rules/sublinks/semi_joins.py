"""Lets a selective subquery drive the outer table of a semi-join through an index.

`access_paths` looks up the values of an IN, but not the keys of an EXISTS. A filter therefore gets the form of an IN if
running the subquery and looking up its keys costs less than testing the table's rows. An EXISTS with further
correlated conditions stays, and gets the IN that it implies. A subquery that locks or is volatile is not changed.

The rule also saves each uncorrelated subquery before its joins and scans are planned, for `subquery_probes`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import inf
from typing import Final

from exdbsql.engine.query.ir.expressions import Column, Compare, Exists, Expr, HasMatch, InSubquery, Logical, conjuncts
from exdbsql.engine.query.ir.plan import Join, Plan, Project, Scan, holds_plan, rewrite, used_rels, walk
from exdbsql.engine.query.ir.volatility import may_move
from exdbsql.engine.query.rules.access.access_paths import best_path
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.conditions import pushdown
from exdbsql.engine.query.rules.costing.estimates import estimate, relations_of
from exdbsql.engine.query.rules.costs import INDEX_PROBE, cost, drivers
from exdbsql.engine.query.rules.joins import join_order
from exdbsql.engine.query.rules.sublinks.correlation import keys_of, keys_of_arms, map_tests, may_replan
from exdbsql.schema.types.sql_types import BOOLEAN

_SMALL_TABLE: Final = 32
_FEW_KEYS: Final = 32
"""An IN with so few values stays even if they match many rows, because an ordered scan can merge their ranges."""


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Decide for the filters of every scan, the innermost first."""

    def change(node: Plan) -> Plan:
        if isinstance(node, Join) and node.kind == "inner" and holds_plan(node.conditions):
            return pushdown.push(node, [one for test in node.conditions for one in _implied(test, node, statistics)])
        return _with_drivers(node, statistics) if isinstance(node, Scan) and holds_plan(node.filters) else node

    return rewrite(map_plans(plan, change), _saved)


def _saved(expr: Expr) -> Expr | None:
    if not isinstance(expr, (InSubquery, HasMatch)) or used_rels(expr.plan) or not _has_choice(expr):
        return None
    query = rewrite(expr.plan, _saved)
    return replace(expr, plan=query, unplanned=query)


def _has_choice(test: InSubquery | HasMatch) -> bool:
    reads_table = any(type(node) is Scan for node in walk(test.plan))
    return reads_table and may_replan(test.plan) and may_move(test.args) and not holds_plan(test.args)


def _with_drivers(scan: Scan, statistics: Statistics) -> Scan:
    """The scan with the cheapest driver, if any, as an IN. The other filters that could drive become EXISTS."""
    as_in = map_tests(scan.filters, lambda test: _as_in(test, scan.rel))
    as_match = map_tests(scan.filters, as_exists)
    choices = [at for at in range(len(as_in)) if as_in[at] is not as_match[at]]
    if not choices or statistics.row_count(scan.table) < _SMALL_TABLE:
        return scan
    plain = replace(scan, filters=tuple(one for at, one in enumerate(scan.filters) if at not in choices))
    filters, least = list(scan.filters), cost(plain, statistics).total + estimate(plain, statistics) * INDEX_PROBE
    best = None
    for at in choices:
        driving = _cost_of_driving(plain, conjuncts(as_in[at]), statistics)
        if driving < least:
            best, least = at, driving
        lists = (part.plan for part in walk(filters[at]) if isinstance(part, InSubquery))
        if driving < inf or any(estimate(query, statistics) > _FEW_KEYS for query in lists):
            filters[at] = as_match[at]
    if best is not None:
        filters[best : best + 1] = conjuncts(as_in[best])
    return replace(scan, filters=tuple(filters))


def _implied(test: Expr, join: Join, statistics: Statistics) -> Iterator[Expr]:
    """For a semi-join on columns of several tables, the IN over each table's columns that would drive it."""
    if not isinstance(test, (InSubquery, HasMatch)) or used_rels(test.plan) or not _has_choice(test):
        return
    for rel, scan in relations_of(join).items():
        places = [at for at, arg in enumerate(test.args) if isinstance(arg, Column) and arg.rel == rel]
        if places and isinstance(scan, Scan) and isinstance(query := test.plan, Project):
            args, keys, columns = zip(
                *((test.args[at], query.exprs[at], query.columns[at]) for at in places), strict=True
            )
            listed = InSubquery(BOOLEAN, True, args, Project(query.child, keys, columns, len(keys)))
            if _cost_of_driving(scan, [listed], statistics) < cost(scan, statistics).total:
                yield listed


def _cost_of_driving(scan: Scan, conditions: list[Expr], statistics: Statistics) -> float:
    """The cost of the best path with its subqueries, or infinity if the conditions do not make it narrow."""
    path = best_path(replace(scan, filters=(*scan.filters, *conditions)), statistics)
    if path is None or path.used.isdisjoint(conditions) or path.rows > statistics.row_count(scan.table) / 2:
        return inf
    queries = {one.plan for one in drivers(replace(scan, access=path.access)) if may_replan(one.plan)}
    return path.cost + sum(cost(join_order.apply(query, statistics), statistics).total for query in queries)


def _as_in(test: Expr, rel: int) -> Expr:
    """An equivalent filter with an IN over columns of relation `rel`, if there is one."""
    match test:
        case HasMatch() if all(used_rels(arg) == {rel} for arg in test.args):
            return InSubquery(BOOLEAN, True, test.args, test.plan)
        case HasMatch(plan=Project() as query):  # Some keys come from a query further out.
            equal: list[Expr] = [
                Compare(BOOLEAN, True, "==", *pair) for pair in zip(query.exprs, test.args, strict=True)
            ]
            keys = keys_of(replace(query, child=pushdown.push(query.child, equal)), {rel})
        case Exists():
            keys = keys_of(test.plan, {rel})
            if keys is None and (arms := keys_of_arms(test.plan, {rel})):
                lists = tuple(InSubquery(BOOLEAN, True, arm.args, arm.query) for arm in arms)
                return Logical(BOOLEAN, True, "and", (Logical(BOOLEAN, True, "or", lists), test))
        case _:
            return test
    if keys is None:
        return test
    listed = InSubquery(BOOLEAN, True, keys.args, keys.query)
    return listed if keys.is_exact else Logical(BOOLEAN, True, "and", (listed, test))


def as_exists(test: Expr) -> Expr:
    """A filter in the form that drives no index, if it is an IN whose subquery could be probed."""
    if isinstance(test, InSubquery) and not used_rels(test.plan) and _has_choice(test):
        return HasMatch(BOOLEAN, False, test.args, test.plan, test.unplanned)
    return test
