"""Removes a left join if nothing reads its right side, and each left row has at most one match.

A table has one match if equalities cover a unique index. A deferrable key does not count, because a transaction can see
duplicates in it. A subquery has one match if equalities cover its GROUP BY or DISTINCT columns.

A join that locks rows or calls a volatile function stays. So does one in the source of a change, whose readers are
outside the plan.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Column, Compare, Expr, conjuncts
from exdbsql.engine.query.ir.plan import Join, Plan, provided_rels, used_rels, walk
from exdbsql.engine.query.ir.volatility import may_move
from exdbsql.engine.query.rules.access.access_paths import paths
from exdbsql.engine.query.rules.access.index_paths import Path
from exdbsql.engine.query.rules.common import Statistics, map_plans


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Remove such joins, including those that only a removed join reads."""
    if not (unused := _unused_sides(plan, statistics)):
        return plan

    def change(node: Plan) -> Plan:
        is_unused = isinstance(node, Join) and node.kind == "left" and provided_rels(node.right) in unused
        return node.left if isinstance(node, Join) and is_unused else node

    return apply(map_plans(plan, change), statistics)


def _unused_sides(plan: Plan, statistics: Statistics) -> set[frozenset[int]]:
    unused: set[frozenset[int]] = set()
    joins = [node for node in walk(plan) if type(node) is Join and node.kind == "left"]
    if not joins:
        return unused
    readers = _readers(plan) + Counter(provided_rels(plan))
    for join in joins:  # Later joins come first, so the conditions of a removed one no longer count as readers.
        parts, rels = (join.right, join.conditions), provided_rels(join.right)
        own = _readers(parts)
        if len(rels) == 1 and all(readers[rel] == own[rel] for rel in rels) and may_move(parts):
            conditions = [part for condition in join.conditions for part in conjuncts(condition)]
            if _has_one_match(join.right, conditions, statistics):
                unused.add(rels)
                if not any(type(node) is Join for node in walk(parts)):  # Those inside would be subtracted twice.
                    readers -= own
    return unused


def _readers(value: object) -> Counter[int]:
    return Counter(node.rel for node in walk(value) if type(node) is Column)


def _has_one_match(side: Plan, conditions: list[Expr], statistics: Statistics) -> bool:
    match side:
        case p.Filter():
            return _has_one_match(side.child, [*conditions, *side.conditions], statistics)
        case p.Scan():
            return any(map(_finds_one_row, paths(replace(side, filters=(*conditions, *side.filters)), statistics)))
        case p.Derived():
            equal = {
                column.index
                for one in conditions
                if isinstance(one, Compare) and one.op == "=="
                for column, value in ((one.left, one.right), (one.right, one.left))
                if isinstance(column, Column) and column.rel == side.rel and side.rel not in used_rels(value)
            }
            return _is_distinct(side.plan, equal)
    return False


def _finds_one_row(path: Path) -> bool:
    """IS NULL does not count as an equality, because a unique index can hold many NULLs."""
    is_whole_key = isinstance(path.access, (p.PointAccess, p.SeekAccess))
    return is_whole_key and path.is_unique and all(isinstance(one, Compare) for one in path.used)


def _is_distinct(query: Plan, positions: set[int]) -> bool:
    """Whether no two rows of a query agree in these outputs."""
    match query:
        case p.Sort() | p.Cut() | p.Limit():
            return _is_distinct(query.child, positions)
        case p.Distinct(on=on):
            return positions.issuperset(range(len(p.output_columns(query))) if on is None else on)
        case p.Project(child=p.Aggregate() as groups) | p.Project(child=p.Filter(child=p.Aggregate() as groups)):
            outputs = (query.exprs[at] for at in positions)
            keys = {one.index for one in outputs if isinstance(one, Column) and one.rel == groups.rel}
            return keys.issuperset(range(len(groups.keys)))
    return False
