"""Lets EXISTS over GROUP BY stop at the first group that passes HAVING, by reading the rows in the order of an index.

A correlated subquery is left alone, because its conditions choose the index.
"""

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Exists, Expr
from exdbsql.engine.query.ir.plan import Aggregate, Plan, Project, leading_relation, rewrite, used_rels
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.ordering.ordered_input import OrderedInput
from exdbsql.engine.query.rules.ordering.sort_keys import Demand


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Order the input of each such subquery."""

    def change(expr: Expr) -> Expr | None:
        if not isinstance(expr, Exists) or not isinstance(expr.plan, Project):
            return None
        if not isinstance(leading_relation(expr.plan.child), Aggregate) or used_rels(expr.plan):
            return None
        found = OrderedInput(statistics).rows(expr.plan, (), Demand(1.0))
        return replace(expr, plan=found.plan) if found else None

    return rewrite(plan, change)
