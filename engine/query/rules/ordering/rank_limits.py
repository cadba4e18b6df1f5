"""Treats ``WHERE row_number <= n`` above a subquery like a LIMIT, and likewise ``rank`` and ``dense_rank``.

The window must have one partition, and an index must give its order. The filter itself stays.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.ir.expressions import Column, Compare, Expr
from exdbsql.engine.query.ir.plan import Derived, Filter, Plan, Project, Window, holds_plan, used_rels
from exdbsql.engine.query.ir.volatility import gives_the_same, has_effects, needs_guard
from exdbsql.engine.query.rules.common import Statistics, for_each_node
from exdbsql.engine.query.rules.ordering.ordered_input import OrderedInput
from exdbsql.engine.query.rules.ordering.sort_keys import Demand
from exdbsql.engine.query.rules.ordering.window_order import rising_rank
from exdbsql.schema.types.sql_types import BOOLEAN

_UNKNOWN_BOUND: Final = 100.0


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Give the windows under such filters a run condition."""
    if isinstance(node, Filter):
        for column, bound in _upper_bounds(node.conditions):
            if (child := _bounded(node.child, column, bound, statistics)) and not has_effects(node.child):
                return replace(node, child=child)
    return node


def _upper_bounds(conditions: tuple[Expr, ...]) -> Iterator[tuple[Expr, Expr]]:
    for one in conditions:
        if isinstance(one, Compare) and gives_the_same(one) and not (needs_guard(one) or holds_plan(one)):
            if one.op in ("<", "<=", "==") and not used_rels(one.right):
                yield one.left, one.right
            elif one.op in (">", ">=", "==") and not used_rels(one.left):
                yield one.right, one.left


def _bounded(stream: Plan, column: Expr, bound: Expr, statistics: Statistics) -> Plan | None:
    """The stream, ending once `column` has exceeded `bound`. None if the column is no rank in an index order."""
    match stream, column:
        case Derived(plan=Project() as project) as derived, Column(rel=rel, index=at) if rel == derived.rel:
            child = _bounded(project.child, project.exprs[at], bound, statistics)
            return child and replace(derived, plan=replace(project, child=child))
        case Window() as window, _ if rising_rank(window, column):
            demand = Demand(max(1.0, statistics.magnitude(bound) or _UNKNOWN_BOUND))
            found = OrderedInput(statistics).stream(window, (), demand)
            ordered = found.plan if found else window
            if isinstance(ordered, Window) and ordered.presorted:
                return replace(ordered, run_condition=Compare(BOOLEAN, bound.nullable, "<=", column, bound))
    return None
