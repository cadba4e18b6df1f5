"""Chooses the order of inner and left joins, by estimated cost.

`join_graph` says which orders are valid, `join_methods` prices one join, and `join_search` compares the orders. A join
streams its left input and probes a hash table or index of its right input. In a star join, the costs therefore favor
streaming the fact table. Under a LIMIT or EXISTS, only the cost of the first rows counts.

A filter with a correlated subquery costs more than a join, so it is applied after the joins if they reduce the rows.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import chain
from operator import attrgetter, is_
from typing import Any, NamedTuple

from exdbsql.engine.query.ir.expressions import Exists, Expr, InSubquery, Quantified, ScalarSubquery
from exdbsql.engine.query.ir.plan import (
    CteScan,
    Cut,
    Derived,
    Distinct,
    Filter,
    Join,
    Limit,
    Plan,
    Project,
    ProjectSet,
    Recursive,
    Scan,
    SetOperation,
    With,
    holds_plan,
    plan_fields,
    provided_rels,
    used_rels,
    walk,
)
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.conditions.pushdown import push
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import estimate, relations_of, rows_wanted, share_of
from exdbsql.engine.query.rules.costs import cost
from exdbsql.engine.query.rules.joins.join_graph import JoinGraph, Relation, inputs_in_tree
from exdbsql.engine.query.rules.joins.join_search import JoinSearch, Tree
from exdbsql.schema.threads.recursion import recursive


class Ordered(NamedTuple):
    """A stream with `rows` rows. `cost` is that of the wanted ones, and includes that of the leading relation."""

    plan: Plan
    rows: float
    cost: float
    leading_cost: float


class _Searched(NamedTuple):
    """The best `tree` for all `rows` of a stream. `costly` has the filters that were taken from each relation."""

    search: JoinSearch
    tree: Tree
    costly: list[list[Expr]]
    rows: float


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Order every join tree."""
    changed: Plan = _visit(plan, statistics, None, False)
    return changed


@recursive
def _visit(value: Any, statistics: Statistics, limit: Limit | Exists | None, is_in_tree: bool) -> Any:
    """Order the trees in `value`, the innermost first. `limit` is the node that stops reading its rows early."""
    if not holds_plan(value):
        return value
    if isinstance(value, tuple):
        items = tuple([_visit(item, statistics, None, False) for item in value])
        return value if all(map(is_, value, items)) else items
    inputs, changes = inputs_in_tree(value), {}
    for name in plan_fields(value):
        old = getattr(value, name)
        if (new := _visit(old, statistics, _limit_of_input(value, limit), name in inputs)) is not old:
            changes[name] = new
    value = replace(value, **changes) if changes else value
    if is_in_tree or not (inputs or (limit and isinstance(value, Join))):
        return value
    found = ordered(value, statistics, wanted=_wanted(limit, statistics))
    return found.plan if found else value


def _limit_of_input(node: object, limit: Limit | Exists | None) -> Limit | Exists | None:
    match node:
        case Exists() | Limit(limit=Expr()):
            return node
        case Project() | ProjectSet() | Cut() | Derived() | With() | Filter() | Limit() | Distinct(on=None):
            return limit
        case SetOperation(op="UNION", every=True):
            return limit
    return None


def _wanted(limit: Limit | Exists | None, statistics: Statistics) -> float | None:
    if not isinstance(limit, Limit):
        return None if limit is None else 1.0
    return rows_wanted(limit, statistics)


@recursive
def ordered(
    stream: Plan, statistics: Statistics, *, first: int | None = None, wanted: float | None = None
) -> Ordered | None:
    """A stream in the best order for its first `wanted` rows. The result is None if relation `first` cannot lead."""
    if not inputs_in_tree(stream):
        return _with_ordered_input(stream, statistics, first, wanted)
    search, tree, costly, rows = searched = _searched(stream, statistics)
    fraction = 1.0 if wanted is None else min(1.0, wanted / rows)
    if first is not None:
        if (leaf := _leaf_led_by(search, first, fraction, statistics)) is None:
            return None
        if fraction < 1.0 or tree.leader.members != leaf.members:
            tree = search.led_by(leaf, fraction)
    elif wanted is not None and (leaf := _recursion_beside_costly_scan(search, statistics)):
        tree = search.led_by(leaf, fraction)
    elif fraction < 1.0:
        tree = min(tree, *(search.led_by(one, fraction) for one in search.leaders()), key=attrgetter("cost"))
    early, late = list[Expr](), list[Expr]()
    for one, filters in zip(search.leaves, costly, strict=True):
        (late if tree.rows < one.rows else early).extend(filters)
    plan = push(tree.plan(), early)
    if not late and relations_of(plan) == relations_of(stream):  # Only the order differs, so the search fits both.
        statistics.join_searches[id(plan)] = plan, searched
    return Ordered(Filter(plan, tuple(late)) if late else plan, rows, tree.cost, tree.leader.cost)


def _searched(stream: Plan, statistics: Statistics) -> _Searched:
    """Search a stream once. ORDER BY asks about it again for each relation that could lead."""
    known: dict[int, tuple[Plan, _Searched]] = statistics.join_searches
    if id(stream) not in known:
        graph = JoinGraph(stream)
        costly = [_take_costly_filters(relation) for relation in graph.relations]
        passing = share_of(chain(*costly), relations_of(stream), statistics) if any(costly) else 1.0
        search = JoinSearch(graph, statistics, apply, is_correlated=bool(used_rels(stream)))
        tree = search.cheapest()
        known[id(stream)] = stream, _Searched(search, tree, costly, max(1.0, tree.rows * passing))
    return known[id(stream)][1]


def _recursion_beside_costly_scan(search: JoinSearch, statistics: Statistics) -> Tree | None:
    """A recursive query may rely on a LIMIT for its end. The high cost of a scan must not make it an inner side."""
    plans = [(leaf, leaf.plan()) for leaf in search.leaders()]
    if not any(
        isinstance(plan, Scan) and unit_costs.scanned_row(plan, statistics) > unit_costs.ROW for _, plan in plans
    ):
        return None
    tables = ((leaf, node) for leaf, plan in plans for node in walk(plan) if isinstance(node, CteScan))
    return next((leaf for leaf, table in tables if isinstance(table.definition, Recursive)), None)


def _leaf_led_by(search: JoinSearch, first: int, fraction: float, statistics: Statistics) -> Tree | None:
    """The leaf that has relation `first`, after moving that to its front."""
    for leaf in search.leaves:
        if (relation := leaf.relation) and relation.can_lead and first in provided_rels(relation.plan):
            if (found := ordered(relation.plan, statistics, first=first, wanted=leaf.rows * fraction)) is None:
                return None
            relation.plan = found.plan
            return leaf
    return None


def _with_ordered_input(node: Plan, statistics: Statistics, first: int | None, wanted: float | None) -> Ordered | None:
    """Like `ordered`, for a single relation or a node that must stay in its place."""
    rows = estimate(node, statistics)
    fraction = 1.0 if wanted is None else min(1.0, wanted / rows)
    match node:
        case Filter(child=source) | ProjectSet(child=source) | Join(kind="inner" | "left", left=source):
            needed = max(1.0, estimate(source, statistics) * fraction)
            found = ordered(source, statistics, first=first, wanted=wanted and needed)
            if found is None:
                return None
            if isinstance(node, Join):
                return found._replace(plan=replace(node, left=found.plan, left_rows=needed), rows=rows)
            return found._replace(plan=replace(node, child=found.plan), rows=rows)
    total = cost(node, statistics).of_share(fraction)
    return Ordered(node, rows, total, total) if first is None or provided_rels(node) == {first} else None


def _take_costly_filters(relation: Relation) -> list[Expr]:
    """Remove and return the filters that run a subquery for each row of a table that is not nullable."""
    scan = relation.plan
    if not isinstance(scan, Scan) or scan.is_barrier or not relation.can_lead or not holds_plan(scan.filters):
        return []
    costly = [one for one in scan.filters if scan.rel in used_rels(_subqueries(one))]
    relation.plan = replace(scan, filters=tuple(one for one in scan.filters if one not in costly))
    return costly


def _subqueries(condition: Expr) -> tuple[Plan, ...]:
    kinds = (Exists, InSubquery, Quantified, ScalarSubquery)
    return tuple(item.plan for item in walk(condition) if isinstance(item, kinds))
