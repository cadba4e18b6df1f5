"""The optimizer: rules that rewrite plans.

`optimise` applies them in order. A rule may rely on those before it.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`, `binder`.
"""

from typing import Final

from exdbsql.engine.query.ir.plan import Plan
from exdbsql.engine.query.rules import (
    access_paths,
    common_conditions,
    exists_limits,
    hashed_exists,
    in_subqueries,
    index_order,
    join_keys,
    join_order,
    late_subqueries,
    locking_subqueries,
    pushdown,
    value_lists,
)
from exdbsql.engine.query.rules.common import Rule, Statistics

RULES: Final[tuple[Rule, ...]] = (
    common_conditions.apply,
    value_lists.apply,
    exists_limits.apply,
    in_subqueries.apply,
    pushdown.apply,
    locking_subqueries.apply,
    join_order.apply,
    hashed_exists.apply,
    index_order.apply,
    late_subqueries.apply,
    access_paths.apply,
    join_keys.apply,
)


def optimise(plan: Plan, statistics: Statistics) -> Plan:
    """`plan` after all rules."""
    for rule in RULES:
        plan = rule(plan, statistics)
    return plan
