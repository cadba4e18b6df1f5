"""The optimizer: rules that rewrite plans.

`optimise` applies them in order. A rule may rely on those before it.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`, `binder`.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Exists, HasMatch, InSubquery, IsNull, Logical, Quantified
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    Cut,
    Derived,
    Filter,
    FunctionScan,
    Join,
    Limit,
    LimitWithTies,
    Plan,
    Scan,
    Sort,
    Window,
    walk,
)
from exdbsql.engine.query.rules.access import access_paths, catalog_lookups, partitions
from exdbsql.engine.query.rules.common import Rule, Statistics
from exdbsql.engine.query.rules.conditions import (
    common_conditions,
    constant_conditions,
    equal_constants,
    one_time_filters,
    pushdown,
    value_lists,
)
from exdbsql.engine.query.rules.invariants import checked, needs_check
from exdbsql.engine.query.rules.joins import index_joins, join_keys, join_order, join_removal, left_key_filters
from exdbsql.engine.query.rules.ordering import (
    early_stop,
    extremes,
    first_group,
    index_order,
    rank_limits,
    row_groups,
    unused_sort_keys,
)
from exdbsql.engine.query.rules.sublinks import (
    anti_joins,
    hashed_exists,
    in_subqueries,
    late_subqueries,
    plain_exists,
    semi_joins,
    subquery_probes,
)
from exdbsql.engine.query.rules.subqueries import subquery_filters, subquery_limits

RULES: Final[tuple[tuple[Rule, tuple[type, ...]], ...]] = (
    (constant_conditions.apply, (Filter, Join, Sort)),
    (common_conditions.apply, (Logical,)),
    (value_lists.apply, (Logical, Call, Quantified)),
    (plain_exists.apply, (Exists,)),
    (in_subqueries.apply, (InSubquery,)),
    (anti_joins.apply, (IsNull,)),
    (catalog_lookups.within_exists, (Exists,)),
    (hashed_exists.apply, (Exists,)),
    (one_time_filters.apply, (Filter, Join)),
    (pushdown.apply, (Filter, Join)),
    (join_removal.apply, (Join,)),
    (subquery_filters.apply, (Derived,)),
    (subquery_limits.apply, (Derived,)),
    (semi_joins.apply, (Exists, HasMatch, InSubquery)),
    (equal_constants.apply, (Join,)),
    (catalog_lookups.apply, (FunctionScan,)),
    (join_order.apply, (Join,)),
    (extremes.apply, (Aggregate,)),
    (early_stop.apply, (Limit, LimitWithTies)),
    (first_group.apply, (Exists,)),
    (rank_limits.apply, (Window,)),
    (index_order.apply, (Sort,)),
    (unused_sort_keys.apply, (Cut,)),
    (row_groups.apply, (Aggregate,)),
    (late_subqueries.apply, (Sort,)),
    (index_joins.apply, (Join,)),
    (access_paths.apply, (Scan,)),
    (join_keys.apply, (Join,)),
    (left_key_filters.apply, (Join,)),
)
"""Each rule, with the classes of nodes of which a plan must have one for it to apply."""

_FIRST_PROBE_RULE: Final = [rule for rule, _ in RULES].index(semi_joins.apply) + 1
_PROBE_RULES: Final = [entry for entry in RULES[_FIRST_PROBE_RULE:] if entry[0] is not late_subqueries.apply]
"""The rules that plan a saved subquery again. `late_subqueries` numbers new relations, so it needs the whole plan."""

disabled: Final[set[str]] = set()
"""The module names of the rules that are switched off in this process. Cached plans are not affected."""


def is_enabled(rule: Callable[..., object]) -> bool:
    """Whether a rule is switched on."""
    return not disabled or rule.__module__.rpartition(".")[2] not in disabled


def optimise(plan: Plan, statistics: Statistics) -> Plan:
    """`plan` after all rules. `subquery_probes` comes last, and uses the others to plan subqueries a second time."""
    plan = _applied(RULES, plan, statistics)
    if is_enabled(subquery_probes.apply) and not {HasMatch, InSubquery}.isdisjoint(map(type, walk(plan))):
        plan = subquery_probes.apply(plan, statistics, partial(_applied, _PROBE_RULES))
    return partitions.apply(plan, statistics)


def _applied(rules: Iterable[tuple[Rule, tuple[type, ...]]], plan: Plan, statistics: Statistics) -> Plan:
    classes = set(map(type, walk(plan)))
    is_checked = not classes.isdisjoint((Call, Limit, Derived)) and needs_check(plan)
    for rule, needed in rules:
        if not classes.isdisjoint(needed) and is_enabled(rule) and (changed := rule(plan, statistics)) is not plan:
            plan = checked(plan, changed) if is_checked else changed
            classes = set(map(type, walk(plan)))
    return plan
