"""Factors common conditions out of an OR and derives single-relation filters from it.

``(a = b AND x) OR (a = b AND y)`` becomes ``a = b AND (x OR y)``, so the equality can be a join key (TPC-H Q19). ``(r.x
= 1 AND s.y = 2) OR (r.x = 3 AND s.y = 4)`` is kept, and ``r.x = 1 OR r.x = 3`` is applied before the join, as is the
filter for s (Q7). Both rewrites hold in three-valued logic: the first is distributivity, and the second adds only
implied conditions. A volatile condition is factored out, as in PostgreSQL, but never copied.
"""

from __future__ import annotations

from exdbsql.engine.query.ir.expressions import Expr, Logical, combined, conjuncts
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, used_rels, walk
from exdbsql.engine.query.ir.volatility import differs_per_call, locks_rows
from exdbsql.engine.query.rules.common import Statistics, for_each_node


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Rewrite the conditions of filters, inner joins and left joins."""
    if isinstance(node, Filter):
        return Filter(node.child, _rewritten(node.conditions))
    if isinstance(node, Join) and node.kind != "full" and node.conditions:
        return Join(node.kind, node.left, node.right, _rewritten(node.conditions))
    return node


def _rewritten(conditions: tuple[Expr, ...]) -> tuple[Expr, ...]:
    parts = [p for c in conditions for p in conjuncts(c)]
    if not any(isinstance(p, Logical) for p in parts):
        return conditions
    out: list[Expr] = []
    for part in parts:
        out += factored(part) if isinstance(part, Logical) and part.op == "or" else [part]
    return tuple(out)


def factored(condition: Logical) -> list[Expr]:
    """An OR as conditions that all must hold: what its branches share, what is left of it, and what follows for single relations."""
    branches = [conjuncts(branch) for branch in condition.args]
    shared = [part for part in branches[0] if all(part in other for other in branches[1:])]
    rest = [[part for part in branch if part not in shared] for branch in branches]
    if not all(rest):
        return [condition] if locks_rows(condition) else shared  # One branch demands no more than `shared`.
    left = condition if not shared else _either(rest)
    return [*shared, left, *_of_single_relations(rest)]


def _of_single_relations(branches: list[list[Expr]]) -> list[Expr]:
    """For each relation of which every branch demands something alone: one of these must hold."""
    rels = {rel for branch in branches for part in branch for rel in used_rels(part)}
    found: list[Expr] = []
    if len(rels) < 2:
        return found
    for rel in sorted(rels):
        own = [[part for part in branch if used_rels(part) == {rel} and _may_be_copied(part)] for branch in branches]
        if all(own):
            found.append(_either(own))
    return found


def _may_be_copied(condition: Expr) -> bool:
    """Whether a condition may run twice: it is not volatile, and has no subquery, which would cost too much."""
    return not differs_per_call(condition) and not any(isinstance(item, Plan) for item in walk(condition))


def _either(branches: list[list[Expr]]) -> Expr:
    return combined("or", [combined("and", branch) for branch in branches])
