"""Turns a common table that is read once into a subquery in FROM, as PostgreSQL does.

A table that is NOT MATERIALIZED is copied to each reader. A table stays if it is MATERIALIZED, is recursive or has
effects.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import RELATIONS, CteScan, Derived, Plan, Recursive, With, rewrite, walk
from exdbsql.engine.query.ir.statements import Change, as_tuple
from exdbsql.engine.query.ir.volatility import has_effects, may_move
from exdbsql.engine.query.rules.common import map_part, map_plans

_MOST_TABLES: Final = 50
"""A longer clause stays, because the time to plan nested subqueries grows faster than their depth."""
_MOST_COPIED_NODES: Final = 2000


def merged_tables[Part: Plan | Change](
    tables: Mapping[int, Part], main: Part, new_rel: Callable[[], int]
) -> tuple[dict[int, Part], Part]:
    """The remaining tables of one WITH clause by number, and its statement. A table must precede its readers."""
    if not 0 < len(tables) <= _MOST_TABLES:
        return dict(tables), main
    uses = Counter(node.cte for node in walk(as_tuple((*tables.values(), main))) if type(node) is CteScan)
    all_uses = uses.copy()
    kept: dict[int, Part] = {}

    def subquery(node: Plan) -> Plan:
        if not isinstance(node, CteScan) or node.is_materialized or not isinstance(plan := kept.get(node.cte), Plan):
            return node
        if uses[node.cte] == 1 and type(plan) is not Recursive and not has_effects(plan):
            del kept[node.cte]
            return Derived(node.rel, plan, node.alias, node.width)
        if node.is_materialized is False and _may_copy(plan, all_uses[node.cte]):
            uses[node.cte] -= 1
            return Derived(node.rel, _renumbered(plan, new_rel), node.alias, node.width)
        return node

    for number, table in tables.items():
        kept[number] = map_part(table, subquery)
    return kept, map_part(main, subquery)


def apply[Part: Plan | Change](part: Part, new_rel: Callable[[], int]) -> Part:
    """Apply `merged_tables` to each WITH clause inside a query or a change."""
    changed: Part = map_part(part, lambda node: _merged(node, new_rel))
    return changed


def _merged(node: Plan, new_rel: Callable[[], int]) -> Plan:
    if not isinstance(node, With):
        return node
    kept, body = merged_tables({number: plan for number, _, plan in node.ctes}, node.body, new_rel)
    ctes = tuple((number, name, kept[number]) for number, name, _ in node.ctes if number in kept)
    rels = tuple(rel for (number, _, _), rel in zip(node.ctes, node.table_rels, strict=False) if number in kept)
    return With(ctes, body, rels) if ctes else body


def _may_copy(plan: Plan, copies: int) -> bool:
    classes = list(map(type, walk(plan)))
    return len(classes) * copies <= _MOST_COPIED_NODES and {With, Recursive}.isdisjoint(classes) and may_move(plan)


def _renumbered(plan: Plan, new_rel: Callable[[], int]) -> Plan:
    """A copy with relation numbers of its own."""
    numbers = {node.rel: new_rel() for node in walk(plan) if isinstance(node, RELATIONS)}

    def column(expr: Expr) -> Expr | None:
        return replace(expr, rel=numbers[expr.rel]) if isinstance(expr, Column) and expr.rel in numbers else None

    def relation(node: Plan) -> Plan:
        return replace(node, rel=numbers[node.rel]) if isinstance(node, RELATIONS) else node

    return map_plans(rewrite(plan, column), relation)
