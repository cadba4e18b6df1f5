"""The optimizer: rules that rewrite plans.

`optimise` applies them in order. A rule may rely on those before it.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`, `binder`.
"""

from collections.abc import Callable
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Exists, InSubquery, Logical, Quantified
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    Cut,
    Derived,
    Filter,
    Join,
    Limit,
    LimitWithTies,
    Plan,
    Scan,
    Sort,
    Window,
    walk,
)
from exdbsql.engine.query.rules import (
    access_paths,
    common_conditions,
    constant_conditions,
    early_stop,
    equal_constants,
    extremes,
    hashed_exists,
    in_subqueries,
    index_joins,
    index_order,
    join_keys,
    join_order,
    join_removal,
    late_subqueries,
    one_time_filters,
    plain_exists,
    pushdown,
    rank_limits,
    row_groups,
    subquery_filters,
    subquery_limits,
    unused_sort_keys,
    value_lists,
)
from exdbsql.engine.query.rules.common import Rule, Statistics
from exdbsql.engine.query.rules.lock_check import keeping_locks

RULES: Final[tuple[tuple[Rule, tuple[type, ...]], ...]] = (
    (constant_conditions.apply, (Filter, Join, Sort)),
    (common_conditions.apply, (Logical,)),
    (value_lists.apply, (Logical, Call, Quantified)),
    (plain_exists.apply, (Exists,)),
    (in_subqueries.apply, (InSubquery,)),
    (one_time_filters.apply, (Filter, Join)),
    (pushdown.apply, (Filter, Join)),
    (join_removal.apply, (Join,)),
    (subquery_filters.apply, (Derived,)),
    (subquery_limits.apply, (Derived,)),
    (equal_constants.apply, (Join,)),
    (join_order.apply, (Join,)),
    (hashed_exists.apply, (Exists,)),
    (extremes.apply, (Aggregate,)),
    (early_stop.apply, (Limit, LimitWithTies)),
    (rank_limits.apply, (Window,)),
    (index_order.apply, (Sort,)),
    (unused_sort_keys.apply, (Cut,)),
    (row_groups.apply, (Aggregate,)),
    (late_subqueries.apply, (Sort,)),
    (index_joins.apply, (Join,)),
    (access_paths.apply, (Scan,)),
    (join_keys.apply, (Join,)),
)
"""Each rule, with the classes of nodes of which a plan must have one for it to apply."""

disabled: Final[set[str]] = set()
"""The module names of the rules that are switched off in this process. Cached plans are not affected."""


def is_enabled(rule: Callable[..., object]) -> bool:
    """Whether a rule is switched on."""
    return not disabled or rule.__module__.rpartition(".")[2] not in disabled


def optimise(plan: Plan, statistics: Statistics) -> Plan:
    """`plan` after all rules."""
    classes = set(map(type, walk(plan)))
    for rule, needed in RULES:
        if not classes.isdisjoint(needed) and is_enabled(rule) and (changed := rule(plan, statistics)) is not plan:
            plan = keeping_locks(plan, changed) if Limit in classes else changed
            classes = set(map(type, walk(plan)))
    return plan
