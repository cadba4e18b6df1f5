"""Chooses between an ordered index scan at the head of a stream, and reading all rows of the stream to sort them.

The leading relation of a join determines its order. Under a LIMIT, the joins are ordered again so that the table of the
first sort key leads. A stream with volatile calls or locks keeps its leading relation.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.query.ir.plan import Filter, Join, Plan, ProjectSet, Scan, SortKey, holds_plan, leading_relation
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.rules.access.access_paths import is_small_lookup, paths
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.costing.estimates import estimate
from exdbsql.engine.query.rules.joins import join_order
from exdbsql.engine.query.rules.ordering.ordered_scans import (
    cheapest,
    cost_of_reading,
    cost_of_sorting,
    growth,
    is_surely_best,
    ordered_scans,
)
from exdbsql.engine.query.rules.ordering.sort_keys import Demand, Presorted
from exdbsql.schema.threads.recursion import recursive


def by_index(
    stream: Plan, scan: Scan, keys: Sequence[SortKey], demand: Demand, statistics: Statistics
) -> tuple[Presorted, float] | None:
    """The stream in the order of an index of one of its tables, and its cost. None if sorting costs less."""
    scans = [one for one in ordered_scans(scan, keys, statistics) if one.width == len(keys) or demand.rows]
    if not scans:
        return None
    if stream is scan and not demand.is_grouped:
        for one in scans:
            if one.width == len(keys) and is_surely_best(one, statistics):
                return Presorted(one.scan, one.width), 0.0
        for path in paths(scan, statistics):
            is_rival = not holds_plan(scan.filters) and all(path.used - one.range.path.used for one in scans)
            if is_rival and is_small_lookup(path, scan, statistics):
                return None
    scale = growth(scan, statistics)
    rows = estimate(stream, statistics) * scale
    best, share, cost = cheapest(scans, keys, rows, demand, statistics)
    sorting = cost_of_sorting(rows, demand)
    if stream is scan or demand.rows is None:
        if scan is not leading_relation(stream) or cost >= cost_of_reading(scan, statistics) + sorting:
            return None
        return Presorted(with_leading(stream, best.scan), best.width), cost
    led = led_by(stream, scan.rel, share * rows / scale, statistics)
    whole = led and join_order.ordered(stream, statistics)
    if led is None or whole is None:
        return None
    cost += led.cost - led.leading_cost
    first = leading_relation(led.plan)
    if cost >= whole.cost * scale + sorting or not isinstance(first, Scan):
        return None
    ordered = replace(best.scan, filters=tuple(one for one in first.filters if one not in best.scan.ensured))
    return Presorted(with_leading(led.plan, ordered), best.width), cost


def led_by(stream: Plan, rel: int, wanted: float, statistics: Statistics) -> join_order.Ordered | None:
    """The best join order for the first rows of a stream that a relation leads, or None if it must not lead."""
    if getattr(leading_relation(stream), "rel", None) != rel and has_effects(stream):
        return None
    return join_order.ordered(stream, statistics, first=rel, wanted=max(1.0, wanted))


@recursive
def with_leading(stream: Plan, first: Plan) -> Plan:
    """The stream with a replacement for its leading relation."""
    match stream:
        case Filter() | ProjectSet():
            return replace(stream, child=with_leading(stream.child, first))
        case Join(kind="inner" | "left"):
            return replace(stream, left=with_leading(stream.left, first))
    return first
