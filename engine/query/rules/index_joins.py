"""Turns a join into index lookups for each left row, where that costs less than a hash join."""

from __future__ import annotations

from dataclasses import replace
from typing import TypeAlias

from exdbsql.engine.query.ir.plan import (
    Derived,
    Join,
    Plan,
    RangeAccess,
    Scan,
    SearchAccess,
    provided_rels,
    used_rels,
)
from exdbsql.engine.query.rules import join_costs
from exdbsql.engine.query.rules.access_paths import Path, best_path
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.estimates import rows_of_join_sides
from exdbsql.engine.query.rules.join_keys import split_equality

Rows: TypeAlias = dict[frozenset[int], float]
"""How many rows a side of a join gives, by the relations in it: estimated before access paths swallow its conditions."""


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Choose the joins that use an index."""
    rows = rows_of_join_sides(plan, statistics)
    found: Plan = map_plans(plan, lambda node: _index_join(node, rows, statistics) if isinstance(node, Join) else node)
    return found


def _index_join(join: Join, rows: Rows, statistics: Statistics) -> Join:
    """A join whose right side is a table with an index on the join's columns: look up row by row, if the left is small."""
    right = join.right
    if join.kind == "full" or not isinstance(right, Scan) or right.access is not None:
        return join
    left_rels = provided_rels(join.left)
    equal = [c for c in join.conditions if split_equality(c, left_rels, frozenset((right.rel,)))]
    if statistics.inverted_indexes(right.table):
        probe = replace(right, filters=(*right.filters, *join.conditions))
        path = best_path(probe, statistics)
        is_search = path is not None and isinstance(path.access, SearchAccess) and used_rels(path.access) & left_rels
        if path is not None and is_search and (not equal or _is_cheaper(join, right, path, rows, statistics)):
            return replace(join, right=replace(right, access=path.access))
    if not equal or isinstance(join.left, Derived):
        return join
    probe = replace(right, filters=(*right.filters, *equal))
    path = best_path(probe, statistics)
    if path is None or not path.used.intersection(equal) or not _is_cheaper(join, right, path, rows, statistics):
        return join
    probe = replace(right, filters=(*right.filters, *(c for c in equal if c in path.ensured)))
    rest = tuple(c for c in join.conditions if c not in path.ensured)
    return replace(join, right=probe.by(path.access, path.ensured), conditions=rest)


def _is_cheaper(join: Join, right: Scan, path: Path, rows: Rows, statistics: Statistics) -> bool:
    """Whether looking up row by row costs less than a hash table of the right side."""
    left_rows = join.left_rows or rows.get(provided_rels(join.left), 1.0)
    right_rows = rows.get(provided_rels(right), 1.0)
    right_cost = join_costs.stream(right, right_rows, statistics)
    unique = path.candidate.unique and not isinstance(path.access, RangeAccess)
    by_hash = join_costs.by_hash(left_rows, right, right_rows, right_cost, unique=unique)
    return left_rows * (path.cost + path.rows * join_costs.FILTER * (1 + len(right.filters))) < by_hash
