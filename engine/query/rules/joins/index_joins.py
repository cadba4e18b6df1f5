"""Turns a join with a table into index lookups for each left row, where `join_methods` finds that cheapest."""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.plan import Join, Plan, Scan, provided_rels, used_rels
from exdbsql.engine.query.rules.common import Statistics, for_each_node
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import estimate
from exdbsql.engine.query.rules.costs import cost
from exdbsql.engine.query.rules.joins.join_methods import JoinMethods


@for_each_node
def apply(join: Plan, statistics: Statistics) -> Plan:
    """Choose the joins that use an index."""
    if not isinstance(join, Join) or join.kind == "full" or not join.conditions:
        return join
    if not isinstance(right := join.right, Scan) or right.access is not None:
        return join
    left, rows, total = provided_rels(join.left), estimate(right, statistics), cost(right, statistics).total
    methods = JoinMethods(
        right, rows, total, join.conditions, left, statistics, is_lateral=bool(used_rels(right) & left)
    )
    path = methods.lookup(join.left_rows or estimate(join.left, statistics))
    if join.is_lazy and join.left_rows <= 1 and unit_costs.scanned_row(right, statistics) > unit_costs.ROW:
        path = methods.path  # Its price counts all matches of the one left row, but only the first ones are read.
    if path is None:
        return join
    probe = replace(right, filters=(*right.filters, *(one for one in join.conditions if one in path.ensured)))
    rest = tuple(one for one in join.conditions if one not in path.ensured)
    return replace(join, right=probe.by(path.access, path.ensured), conditions=rest)
