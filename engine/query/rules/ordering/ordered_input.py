"""Passes a request for ordered rows down a plan, to the index that can serve it.

Each method gets a node, sort keys and a `Demand`. It returns the node with its rows ordered by some leading keys, or
None if it changes nothing. Without keys any order will do, but sorts, groups and windows still ask for their own.

- Projections, filters, DISTINCT and the left side of a join keep the order of their input.
- A sort disappears if its input has all its keys in order. With only the first keys, it sorts each run of ties.
- Groups and windows are computed on demand if their input is ordered by some of their keys.
- A UNION merges its ordered inputs.

The request stops at a LIMIT. It changes no subquery, group or window that calls volatile functions or locks rows.

At the head of a stream, `_by_index` chooses between an ordered index scan and sorting all rows. The leading relation of
a join determines its order. Under a LIMIT, the joins are ordered again so that the table of the first sort key leads. A
stream with volatile calls or locks keeps its leading relation.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile
from operator import itemgetter

from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.plan import (
    Filter,
    Join,
    OrderColumn,
    Plan,
    ProjectSet,
    Scan,
    SortKey,
    holds_plan,
    leading_relation,
    used_rels,
)
from exdbsql.engine.query.ir.volatility import gives_the_same, has_effects
from exdbsql.engine.query.rules.access.access_paths import is_small_lookup, paths
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.costing.estimates import estimate, relations_of
from exdbsql.engine.query.rules.joins import join_order
from exdbsql.engine.query.rules.ordering.ordered_scans import (
    cheapest,
    cost_of_reading,
    cost_of_sorting,
    growth,
    is_surely_best,
    ordered_scans,
)
from exdbsql.engine.query.rules.ordering.sort_keys import Demand, Equalities, Presorted, keys_over, leading_columns
from exdbsql.engine.query.rules.ordering.window_order import own_order, rising_rank, usable_width
from exdbsql.schema.threads.recursion import recursive


class OrderedInput:
    """Orders the nodes of one plan."""

    def __init__(self, statistics: Statistics) -> None:
        self._statistics = statistics

    def _below(self, node: Plan, source: Plan, demand: Demand) -> Demand:
        """The demand on the input of a node that drops or repeats rows."""
        if demand.rows is None or node is source:
            return demand
        ratio = estimate(source, self._statistics) / estimate(node, self._statistics)
        return demand._replace(wanted=max(1.0, demand.rows * ratio))

    # rows nodes

    @recursive
    def rows(self, plan: Plan, keys: tuple[OrderColumn, ...], demand: Demand) -> Presorted | None:
        """Order a rows node."""
        match plan:
            case p.Project():
                found = self.stream(plan.child, keys_over(keys, plan.exprs), demand)
            case p.Cut():
                found = self.rows(plan.child, keys, demand)
            case p.Limit(limit=None) if not keys:
                found = self.rows(plan.child, keys, demand)
            case p.Distinct(on=None) if demand.rows and 2 * demand.rows > estimate(plan, self._statistics):
                return None  # Most of the input is read anyway, and few rows remain to be sorted.
            case p.Distinct() if demand.rows and not has_effects(plan):
                found = self.rows(_distinct_input(plan, keys), keys, self._below(plan, plan.child, demand))
            case p.Sort(presorted=0):
                return self._sort(plan, keys, demand)
            case p.SetOperation(op="UNION", order=()) if demand.rows and not has_effects(plan):
                return self._union(plan, keys, demand)
            case p.With():
                found = self.rows(plan.body, keys, demand)
                return found and Presorted(replace(plan, body=found.plan), found.width)
            case _:
                return None
        return found and Presorted(replace(plan, child=found.plan), found.width)

    def _sort(self, sort: p.Sort, keys: tuple[OrderColumn, ...], demand: Demand) -> Presorted | None:
        same = (replace(a, nullable=b.nullable) == b for a, b in zip(keys, sort.keys, strict=False))
        width = sum(takewhile(bool, same))
        found = None if keys and not width else self.rows(sort.child, sort.keys, demand)
        if found is None:
            return None
        if found.width == len(sort.keys):
            return Presorted(found.plan, width)
        return Presorted(p.Sort(found.plan, sort.keys, found.width), width) if demand.rows else None

    def _union(self, union: p.SetOperation, keys: tuple[OrderColumn, ...], demand: Demand) -> Presorted | None:
        sides = [p.Sort(side, keys) if keys else side for side in (union.left, union.right)]
        found = [self.rows(side, (), demand) for side in sides]
        if not any(found):
            return None
        left, right = (one.plan if one else side for one, side in zip(found, sides, strict=True))
        return Presorted(replace(union, left=left, right=right, order=keys), len(keys))

    # streams

    def stream(self, stream: Plan, keys: Sequence[SortKey], demand: Demand) -> Presorted | None:
        """Order a stream."""
        if not keys:
            return self._by_leading(stream, (), demand)
        if has_effects(tuple(keys)):
            return None
        equal = Equalities(stream)
        deciding = equal.deciding(keys)
        if not deciding:
            return Presorted(stream, len(keys))
        found = self._by_any_relation(stream, [keys[at] for at in deciding], equal, demand)
        return found and Presorted(found.plan, [*deciding, len(keys)][found.width])

    def _by_any_relation(
        self, stream: Plan, keys: list[SortKey], equal: Equalities, demand: Demand
    ) -> Presorted | None:
        """Try each relation that has the first key, or a column equal to it."""
        if isinstance(leading_relation(stream), p.Window):
            return self._by_leading(stream, keys, demand)
        spellings = [equal.equal_to(key.expr) for key in keys]
        indexed, other = [], None
        for rel, relation in relations_of(stream).items():
            if not any(used_rels(expr) == {rel} for expr in spellings[0]):
                continue
            own = [
                replace(key, expr=next((expr for expr in exprs if used_rels(expr) == {rel}), key.expr))
                for key, exprs in zip(keys, spellings, strict=True)
            ]
            if isinstance(relation, p.Scan):
                indexed.append(_by_index(stream, relation, own, demand, self._statistics))
            elif other is None and (led := self._led_by(stream, rel, relation, demand)):
                other = self._by_leading(led, own, demand)
        return min(filter(None, indexed), key=itemgetter(1))[0] if any(indexed) else other

    def _led_by(self, stream: Plan, rel: int, relation: Plan, demand: Demand) -> Plan | None:
        """The stream with a subquery or groups at its head, unless its joins then cost more."""
        leads = relation is leading_relation(stream)
        if demand.rows and isinstance(relation, p.Derived) and len(p.provided_rels(stream)) > 1:
            led, whole = (
                _led_by(stream, rel, demand.rows, self._statistics),
                join_order.ordered(stream, self._statistics),
            )
            if led and whole and (leads or led.cost - led.leading_cost < whole.cost):
                return led.plan
        return stream if leads else None

    def _by_leading(self, stream: Plan, keys: Sequence[SortKey], demand: Demand) -> Presorted | None:
        """Order a stream whose leading relation is not a table."""
        found = None
        match first := leading_relation(stream):
            case p.Derived():
                found = self._subquery(first, keys, self._below(stream, first, demand))
            case p.Aggregate(keys=(_, *_), presorted=()) if demand.rows and not has_effects(first):
                found = self._groups(first, keys, self._below(stream, first.child, Demand(demand.rows, True)))
            case p.Window(presorted=()) if demand.rows and gives_the_same(first.calls) and not has_effects(first):
                found = self._window(first, keys, self._below(stream, first, Demand(demand.rows, True)))
        return found and Presorted(_with_leading(stream, found.plan), found.width)

    def _subquery(self, derived: p.Derived, keys: Sequence[SortKey], demand: Demand) -> Presorted | None:
        columns = leading_columns(keys, derived.rel, derived.width)
        found = None if keys and not columns else self.rows(derived.plan, columns, demand)
        if found is None or (keys and has_effects(derived)):  # This test reads the whole subquery, so it comes last.
            return None
        return Presorted(replace(derived, plan=found.plan), found.width)

    def _groups(self, groups: p.Aggregate, keys: Sequence[SortKey], demand: Demand) -> Presorted | None:
        """Order the input by the requested keys, or by any key. The other keys follow, which shortens the runs."""
        wanted = leading_columns(keys, groups.rel, len(groups.keys))
        if keys and not wanted:
            return None
        descending = bool(wanted) and wanted[-1].descending
        every = [OrderColumn(at, descending, descending, True) for at in range(len(groups.keys))]
        for first in [wanted] if wanted else [(one,) for one in every]:
            order = *first, *(one for one in every if all(one.index != other.index for other in first))
            found = self.stream(groups.child, keys_over(order, groups.keys), demand)
            if found and found.plan is not groups.child:
                presorted = tuple(one.index for one in order[: found.width])
                return Presorted(replace(groups, child=found.plan, presorted=presorted), min(found.width, len(wanted)))
        return None

    def _window(self, window: p.Window, keys: Sequence[SortKey], demand: Demand) -> Presorted | None:
        """Order the input by the requested keys and then by those of the window. A rank stands for the latter."""
        rank = rising_rank(window, keys[0].expr) if keys and not keys[0].descending else None
        wanted = list(takewhile(lambda key: used_rels(key) <= p.provided_rels(window.child), keys))
        if keys and not (wanted or rank):
            return None
        equal, both = Equalities(window.child), [*wanted, *own_order(rank or window.calls[0])]
        order = [both[at] for at in equal.deciding(both)]
        usable = min(usable_width(call, order, equal) for call in window.calls)
        found = self.stream(window.child, order[:usable], demand) if usable else None
        if found is None or (rank and found.width < len(order)):
            return None
        window = replace(window, child=found.plan, presorted=tuple(key.expr for key in order[: found.width]))
        return Presorted(window, 1 if rank else min(found.width, len(wanted)))


def _distinct_input(distinct: p.Distinct, keys: Sequence[OrderColumn]) -> Plan:
    """The input of DISTINCT. DISTINCT ON keeps the same rows in any order of its keys, so it takes the requested one."""
    sort, first = distinct.child, tuple(takewhile(lambda key: key.index in (distinct.on or ()), keys))
    if not first or not isinstance(sort, p.Sort) or sort.presorted:
        return sort
    return replace(sort, keys=(*first, *(key for key in sort.keys if all(key.index != one.index for one in first))))


def _by_index(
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
        return Presorted(_with_leading(stream, best.scan), best.width), cost
    led = _led_by(stream, scan.rel, share * rows / scale, statistics)
    whole = led and join_order.ordered(stream, statistics)
    if led is None or whole is None:
        return None
    cost += led.cost - led.leading_cost
    first = leading_relation(led.plan)
    if cost >= whole.cost * scale + sorting or not isinstance(first, Scan):
        return None
    ordered = replace(best.scan, filters=tuple(one for one in first.filters if one not in best.scan.ensured))
    return Presorted(_with_leading(led.plan, ordered), best.width), cost


def _led_by(stream: Plan, rel: int, wanted: float, statistics: Statistics) -> join_order.Ordered | None:
    """The best join order for the first rows of a stream that a relation leads, or None if it must not lead."""
    if getattr(leading_relation(stream), "rel", None) != rel and has_effects(stream):
        return None
    return join_order.ordered(stream, statistics, first=rel, wanted=max(1.0, wanted))


@recursive
def _with_leading(stream: Plan, first: Plan) -> Plan:
    """The stream with a replacement for its leading relation."""
    match stream:
        case Filter() | ProjectSet():
            return replace(stream, child=_with_leading(stream.child, first))
        case Join(kind="inner" | "left"):
            return replace(stream, left=_with_leading(stream.left, first))
    return first
