"""Turns a common table that is read once into a subquery in FROM, as PostgreSQL does.

`unused_outputs` and `subquery_filters` then keep it from failing in a column or row that the statement discards.
A table stays if it is MATERIALIZED, is recursive, has effects, or cannot fail.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Final

from exdbsql.engine.query.ir.plan import CteScan, Derived, Plan, Recursive, With, walk
from exdbsql.engine.query.ir.statements import as_tuple
from exdbsql.engine.query.ir.volatility import has_effects, is_observable
from exdbsql.engine.query.rules.common import Part, map_part

_MOST_TABLES: Final = 50
"""A longer clause stays, because the time to plan nested subqueries grows faster than their depth."""


def merged_tables(tables: Mapping[int, Part], main: Part) -> tuple[dict[int, Part], Part]:
    """The remaining tables of one WITH clause by number, and its statement. A table must precede its readers."""
    if not 0 < len(tables) <= _MOST_TABLES:
        return dict(tables), main
    uses = Counter(node.cte for node in walk(as_tuple((*tables.values(), main))) if type(node) is CteScan)
    kept: dict[int, Part] = {}

    def subquery(node: Plan) -> Plan:
        if isinstance(node, CteScan) and uses[node.cte] == 1 and not node.is_materialized:
            plan = kept.get(node.cte)
            if isinstance(plan, Plan) and type(plan) is not Recursive and is_observable(plan) and not has_effects(plan):
                del kept[node.cte]
                return Derived(node.rel, plan, node.alias, node.width)
        return node

    for number, table in tables.items():
        kept[number] = map_part(table, subquery)
    return kept, map_part(main, subquery)


def without_single_use_tables(part: Part) -> Part:
    """Apply `merged_tables` to each WITH clause inside a query or a change."""
    changed: Part = map_part(part, _merged)
    return changed


def _merged(node: Plan) -> Plan:
    if not isinstance(node, With):
        return node
    kept, body = merged_tables({number: plan for number, _, plan in node.ctes}, node.body)
    ctes = tuple((number, name, kept[number]) for number, name, _ in node.ctes if number in kept)
    rels = tuple(rel for (number, _, _), rel in zip(node.ctes, node.table_rels, strict=False) if number in kept)
    return With(ctes, body, rels) if ctes else body
