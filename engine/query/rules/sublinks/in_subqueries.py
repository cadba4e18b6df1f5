"""Rewrites a correlated filter ``x IN (SELECT y ...)`` to ``EXISTS (SELECT ... AND y = x)``, to allow lookups.

NOT IN becomes NOT EXISTS only if neither side can be NULL.
"""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Compare, Exists, Expr, InSubquery, Not
from exdbsql.engine.query.ir.plan import Aggregate, Distinct, Filter, Plan, Project, used_rels
from exdbsql.engine.query.ir.volatility import may_move, needs_guard
from exdbsql.engine.query.rules.common import Statistics, for_each_node
from exdbsql.engine.query.rules.sublinks.correlation import map_tests
from exdbsql.schema.types.sql_types import BOOLEAN


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Rewrite the conditions of every filter."""
    if not isinstance(node, Filter) or (conditions := map_tests(node.conditions, _as_exists)) is node.conditions:
        return node
    return replace(node, conditions=conditions)


def _as_exists(test: Expr) -> Expr:
    if isinstance(test, Not) and not test.arg.nullable and (negated := _as_exists(test.arg)) is not test.arg:
        return replace(test, arg=negated)
    if not isinstance(test, InSubquery) or not used_rels(test.plan) or not may_move(test):
        return test
    query = test.plan.child if isinstance(test.plan, Distinct) and test.plan.on is None else test.plan
    if not isinstance(query, Project) or isinstance(query.child, Aggregate) or needs_guard(query.exprs):
        return test
    pairs = zip(test.args, query.exprs, strict=False)
    equal = tuple(Compare(BOOLEAN, arg.nullable or key.nullable, "==", key, arg) for arg, key in pairs)
    return Exists(BOOLEAN, False, replace(query, child=Filter(query.child, equal)))
