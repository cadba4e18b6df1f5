"""Lets a left join with few left rows hash only those right rows whose keys occur on the left.

An inner join hashes its smaller side instead. The filtered hash table serves only one run, so the rule leaves subqueries
alone. The left side is read first and completely. It must have no effects, and under LIMIT it must not be able to fail.
"""

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.volatility import has_effects, is_observable
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.costing.estimates import estimate
from exdbsql.schema.threads.recursion import recursive

_RIGHT_ROWS_PER_LEFT_ROW: Final = 200


def apply(plan: p.Plan, statistics: Statistics) -> p.Plan:
    """Mark such joins of the outermost query."""
    marked = _marked(plan, statistics, False)
    return plan if marked is plan or p.used_rels(plan) else marked


@recursive
def _marked(plan: p.Plan, statistics: Statistics, is_limited: bool) -> p.Plan:
    match plan:
        case p.Aggregate(per_row=False) | p.Cut() | p.Distinct() | p.Filter() | p.Limit() | p.Project() | p.Sort():
            child = _marked(plan.child, statistics, is_limited or isinstance(plan, p.Limit))
            return plan if child is plan.child else replace(plan, child=child)
        case p.Join():
            left = _marked(plan.left, statistics, is_limited)
            if _suits(plan, statistics) and not (is_limited and is_observable((left, plan.left_keys))):
                return replace(plan, left=left, filters_right=True)
            return plan if left is plan.left else replace(plan, left=left)
    return plan


def _suits(join: p.Join, statistics: Statistics) -> bool:
    if join.kind != "left" or not join.left_keys or has_effects(join) or p.holds_plan(join.left_keys + join.right_keys):
        return False
    return estimate(join.left, statistics) * _RIGHT_ROWS_PER_LEFT_ROW <= estimate(join.right, statistics)
