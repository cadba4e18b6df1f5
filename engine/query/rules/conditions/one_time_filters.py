"""Separates the conditions that read no row of their query, which PostgreSQL calls a one-time filter.

Such a filter runs first, and its input runs only if it holds. Where nothing could observe that order, conditions on
parameters stay ordinary ones, because a bare scan has faster forms. `constant_conditions` finds those that are false.
"""

from dataclasses import replace
from functools import partial

from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr, conjuncts, true
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    Derived,
    Filter,
    GroupingSets,
    Join,
    Plan,
    Project,
    Scan,
    With,
    holds_plan,
    provided_rels,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import (
    differs_per_call,
    differs_per_row,
    has_effects,
    is_observable,
    needs_guard,
)
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.schema.threads.recursion import recursive


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite WHERE, HAVING and ON."""
    if not any(_divided(node)[0] for node in walk(plan) if type(node) in (Filter, Join)):
        return plan
    stream = plan.body if isinstance(plan, With) else plan
    while hasattr(stream, "child"):
        stream = stream.child
    return map_plans(plan, partial(_changed, provided_rels(stream)))


def _changed(outermost: frozenset[int], node: Plan) -> Plan:
    """`outermost` has the relations of the main query. Further down, a one-time filter could hide an index from a join."""
    match node:
        case Filter(child=child) if provided_rels(child):
            guards, rest = _divided(node)
            guarded = Filter(child, rest) if rest else child
            is_bare = isinstance(child, Scan) and not holds_plan(rest) and not (guards and needs_guard(rest))
            saves_rows = _is_false(guards) or (provided_rels(node) == outermost and _reads_state(guards))
            if guards and (saves_rows or has_effects(node) or (not is_bare and is_observable(guarded))):
                return _after_inner_guards(guarded, guards) or Filter(guarded, guards, is_one_time=True)
            if guards and rest:
                return Filter(child, (*guards, *rest))
        case Join(kind="inner" | "left"):
            guards, rest = _divided(node)
            matters = guards and (_is_false(guards) or has_effects(node) or is_observable((node.left, node.right)))
            if matters and not used_rels(guards):
                if node.kind == "inner":
                    return Filter(replace(node, conditions=rest), guards, is_one_time=True)
                return replace(node, right=Filter(node.right, guards, is_one_time=True), conditions=rest)
    return node


def _is_false(guards: tuple[Expr, ...]) -> bool:
    return any(isinstance(guard, Const) and not guard.value for guard in guards)


def _reads_state(guards: tuple[Expr, ...]) -> bool:
    """Whether guards may be false for a reason that a plan variant cannot know."""
    return not used_rels(guards) and any(
        isinstance(part, (Plan, Clock)) or (isinstance(part, Call) and "txn" in part.template) for part in walk(guards)
    )


@recursive
def _after_inner_guards(plan: Plan, guards: tuple[Expr, ...]) -> Plan | None:
    """Append `guards` to the one-time filter of a subquery that PostgreSQL merges into its query, if there is one."""
    match plan:
        case Filter(child=Aggregate() | GroupingSets()):
            return None
        case Filter(is_one_time=True):
            return replace(plan, conditions=(*plan.conditions, *guards))
        case Filter():
            child = _after_inner_guards(plan.child, guards)
            return child and replace(plan, child=child)
        case Derived(plan=Project() as query) if not used_rels(guards) and not differs_per_call(query.exprs):
            child = _after_inner_guards(query.child, guards)
            return child and replace(plan, plan=replace(query, child=child))
    return None


def _divided(node: Filter | Join) -> tuple[tuple[Expr, ...], tuple[Expr, ...]]:
    """The conditions that have one value for all rows of the node, and the others."""
    own = provided_rels(node)
    guards, rest = list[Expr](), list[Expr]()
    for condition in node.conditions:
        for part in conjuncts(condition):
            (rest if used_rels(part) & own or part == true() or differs_per_row(part) else guards).append(part)
    return tuple(guards), tuple(rest)
