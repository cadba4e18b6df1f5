"""Derives a condition on one relation from an OR across relations, so that it can be tested before the join.

``(a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)`` implies ``a.x = 1 OR a.x = 3``. Every branch must restrict the
relation. The OR itself stays. Parts that have a subquery, act or need a guard are not copied.
"""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Expr, Logical, conjunction, conjuncts
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, holds_plan, provided_rels, used_rels
from exdbsql.engine.query.ir.volatility import needs_guard
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.schema.base.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Add the implied conditions to WHERE and ON. `pushdown` moves them to their relations."""
    changed: Plan = map_plans(plan, _with_restrictions)
    return changed


def _with_restrictions(node: Plan) -> Plan:
    if not isinstance(node, (Filter, Join)) or (isinstance(node, Join) and node.kind == "full"):
        return node
    implied: list[Expr] = []
    for one in (part for condition in node.conditions for part in conjuncts(condition)):
        if isinstance(one, Logical) and len(rels := used_rels(one) & provided_rels(node)) > 1:
            restricted = rels & provided_rels(node.right) if isinstance(node, Join) and node.kind == "left" else rels
            implied += filter(None, (_restriction(one, rel) for rel in sorted(restricted)))
    return replace(node, conditions=(*node.conditions, *implied)) if implied else node


@recursive
def _restriction(condition: Expr, rel: int) -> Expr | None:
    """A condition on one relation that is true whenever `condition` is."""
    if not isinstance(condition, Logical):
        is_copied = used_rels(condition) == {rel} and not (holds_plan(condition) or needs_guard(condition))
        return condition if is_copied else None
    parts = [_restriction(arg, rel) for arg in condition.args]
    found = list(dict.fromkeys(filter(None, parts)))
    if condition.op == "and":
        return conjunction(found)
    if not all(parts):
        return None
    return found[0] if len(found) == 1 else Logical(BOOLEAN, any(one.nullable for one in found), "or", tuple(found))
