"""Prices one run of a plan, in the units of `unit_costs`.

A scan or join whose method is not chosen yet costs as much as its cheapest method. Joins are not reordered.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Compare, Exists, Expr, InSubquery, conjuncts
from exdbsql.engine.query.ir.plan import Join, Plan, Scan, holds_plan, plan_fields, provided_rels, used_rels
from exdbsql.engine.query.rules.access import access_paths
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import ITERATIONS, estimate, rows_wanted
from exdbsql.schema.threads.recursion import recursive

INDEX_PROBE: Final = unit_costs.RANGE
"""The assumed cost of a correlated subquery that is not planned yet."""

_SORTED_ROW: Final = 3 * unit_costs.TUPLE
_TOP_ROW: Final = 3 * unit_costs.ROW
_CALL: Final = 10 * unit_costs.ROW


class Cost(NamedTuple):
    """The cost before the first row of a plan, and that of all its rows."""

    startup: float
    total: float

    def of_share(self, share: float) -> float:
        """The cost of a leading share of the rows."""
        return self.startup + (self.total - self.startup) * min(1.0, share)

    def plus(self, before: float = 0.0, during: float = 0.0) -> Cost:
        """Add work that precedes the first row, and work that is spread over the rows."""
        return Cost(self.startup + before, self.total + before + during)

    def blocking(self, work: float) -> Cost:
        """The cost of a node that reads all these rows and does `work` before its first row."""
        return Cost(self.total + work, self.total + work)


def cost(plan: Plan, statistics: Statistics) -> Cost:
    """The cost of a plan, including its subqueries."""
    return Pricing(statistics).cost(plan)


def subqueries(node: Plan) -> Iterator[Any]:
    """The outermost subquery expressions of a node itself. Each has a `plan`."""
    return subqueries_in([getattr(node, name) for name in plan_fields(node) if name != "ensured"])


def subqueries_in(parts: Sequence[Any]) -> Iterator[Any]:
    """The outermost subquery expressions in the fields of a node or change. Input plans are skipped."""
    todo = list(reversed(parts))
    while todo:
        item = todo.pop()
        if isinstance(item, Plan) or not holds_plan(item):
            continue
        if isinstance(item, Expr) and hasattr(item, "plan"):
            yield item
        todo += reversed(item if isinstance(item, tuple) else [getattr(item, n) for n in plan_fields(item)])


def drivers(scan: Scan) -> list[InSubquery]:
    """The subqueries whose values the access path of a scan looks up."""
    return [one for one in subqueries(replace(scan, filters=())) if isinstance(one, InSubquery)]


def evaluations(node: Plan, statistics: Statistics) -> float:
    """For how many rows one run of a node evaluates its subqueries. Its other conditions are tested first."""
    match node:
        case Scan():
            node = replace(node, filters=tuple(one for one in node.filters if not holds_plan(one)))
        case p.Filter(is_one_time=True) | p.Limit() | p.LimitWithTies() | p.Values() | p.FunctionScan():
            return 1.0
        case p.Filter() | Join():
            node = replace(node, conditions=tuple(one for one in node.conditions if not holds_plan(one)))
        case p.Aggregate() | p.GroupingSets() | p.ProjectSet():
            node = node.child
    return estimate(node, statistics)


def is_parameterized(join: Join) -> bool:
    """Whether the right side runs once for each left row."""
    return not used_rels(join.right).isdisjoint(provided_rels(join.left))


class Pricing:
    """Prices the nodes of plans, each one once."""

    def __init__(self, statistics: Statistics) -> None:
        self._statistics = statistics
        self._known: dict[int, tuple[Plan, Cost]] = statistics.estimated_costs

    @recursive
    def cost(self, plan: Plan) -> Cost:
        """The cost of a node, including its inputs and subqueries."""
        if id(plan) not in self._known:
            found = self._without_subqueries(plan)
            for subquery in dict.fromkeys(subqueries(plan)):
                found = self._with_subquery(found, subquery, plan)
            self._known[id(plan)] = plan, found
        return self._known[id(plan)][1]

    def _with_subquery(self, rest: Cost, subquery: Any, node: Plan) -> Cost:
        once, tests = self.of_subquery(subquery), evaluations(node, self._statistics)
        if used_rels(subquery.plan) and not self._drives(subquery, node):
            return rest.plus(during=once * tests)
        if getattr(subquery, "unplanned", None) is None or self._drives(subquery, node):
            return rest.plus(before=once)
        return rest.plus(during=min(once, tests * INDEX_PROBE))  # `subquery_probes` has yet to choose.

    def _drives(self, subquery: Expr, node: Plan) -> bool:
        if not isinstance(node, Scan):
            return False
        path = None if node.access else access_paths.best_path(node, self._statistics)
        return subquery in subqueries(replace(node, filters=(), access=path.access if path else node.access))

    def of_subquery(self, subquery: Any) -> float:
        """The cost of one run of a subquery expression. EXISTS stops at the first row."""
        whole, rows = self.cost(subquery.plan), self._rows(subquery.plan)
        if isinstance(subquery, Exists):
            return _CALL + whole.of_share(1 / rows)
        return _CALL + whole.total + rows * unit_costs.HASH_UNIQUE

    def _rows(self, plan: Plan) -> float:
        return estimate(plan, self._statistics)

    def _without_subqueries(self, plan: Plan) -> Cost:
        match plan:
            case Scan():
                return self._scan(plan)
            case Join():
                return self._join(plan).plus(during=self._rows(plan) * unit_costs.JOINED)
            case p.Limit() | p.LimitWithTies():
                return self._limit(plan)
            case p.Filter(child=child) | p.Cut(child=child) | p.Derived(plan=child) | p.Gathered(child=child):
                return self.cost(child).plus(during=self._rows(child) * unit_costs.ROW)
            case p.Project(child=child) | p.ProjectSet(child=child):
                return self.cost(child).plus(during=self._rows(plan) * unit_costs.JOINED)
            case p.Sort() | p.Window() | p.Aggregate() | p.GroupingSets() | p.Distinct():
                each = _SORTED_ROW if isinstance(plan, (p.Sort, p.Window)) else unit_costs.HASH_UNIQUE
                below, work = self.cost(plan.child), self._rows(plan.child) * each
                return below.blocking(work) if is_blocking(plan) else below.plus(during=work)
            case p.SetOperation():
                both = self.cost(plan.left).plus(during=self.cost(plan.right).total)
                return both.blocking(self._rows(plan) * unit_costs.HASH_UNIQUE) if is_blocking(plan) else both
            case p.With():
                return self.cost(plan.body).plus(before=sum(self.cost(table).total for _, _, table in plan.ctes))
            case p.Recursive():
                return self.cost(plan.base).plus(during=ITERATIONS * self.cost(plan.step).total)
        return Cost(0.0, self._rows(plan) * unit_costs.ROW)

    def _scan(self, scan: Scan) -> Cost:
        if isinstance(scan.access, p.PartitionedAccess):
            scan = replace(scan, access=scan.access.common)
        statistics, tests = self._statistics, unit_costs.FILTER * len(scan.filters)
        if scan.access is None:
            path = access_paths.best_path(scan, statistics) if scan.filters else None
            if path is None:
                each = unit_costs.scanned_row(scan, statistics) + tests
                return Cost(0.0, max(1, statistics.row_count(scan.table)) * each)
        else:
            unplanned = replace(scan, access=None, filters=(*scan.ensured, *scan.filters), ensured=())
            path = next((one for one in access_paths.paths(unplanned, statistics) if one.access == scan.access), None)
        if path is not None:
            startup = max(0.0, path.cost - path.rows * path.row_cost)
            return Cost(startup, path.cost + path.rows * tests)
        startup = unit_costs.PROBE if isinstance(scan.access, p.HashAccess) else unit_costs.RANGE
        return Cost(startup, startup + self._rows(replace(scan, filters=())) * (unit_costs.SEEK_ROW + tests))

    def _join(self, join: Join) -> Cost:
        left, right = self.cost(join.left), self.cost(join.right)
        left_rows, right_rows = self._rows(join.left), self._rows(join.right)
        if is_parameterized(join):
            shared = {one for one in subqueries(join.right) if not used_rels(one.plan)}  # They run only once.
            once = min(right.startup, sum(map(self.of_subquery, shared)))
            return left.plus(once, left_rows * (right.total - once))
        conditions = [part for condition in join.conditions for part in conjuncts(condition)]
        if join.left_keys or any(isinstance(one, Compare) and one.op == "==" for one in conditions):
            entry = unit_costs.HASH_UNIQUE if join.right_unique else unit_costs.HASH_LISTS
            found = left.plus(right.total + right_rows * entry, left_rows * unit_costs.PROBE)
        else:
            found = left.plus(right.total, left_rows * right_rows * unit_costs.ROW)
        if join.kind == "full":
            return found.blocking(0.0)
        if conditions and not join.left_keys and isinstance(join.right, Scan) and join.right.access is None:
            lookup = self.cost(replace(join.right, filters=(*join.right.filters, *conditions)))
            return min(found, left.plus(during=left_rows * lookup.total), key=lambda one: one.total)
        return found

    def _limit(self, limit: p.Limit | p.LimitWithTies) -> Cost:
        child, wanted = limit.child, rows_wanted(limit, self._statistics)
        if wanted is None or wanted >= (rows := self._rows(child)):
            return self.cost(child)
        if isinstance(child, p.Sort) and is_blocking(child):
            return self.cost(child.child).blocking(rows * _TOP_ROW + wanted * _SORTED_ROW)
        return Cost(self.cost(child).startup, self.cost(child).of_share(wanted / rows))


def is_blocking(node: Plan) -> bool:
    """Whether a node reads all its input before it gives a row."""
    match node:
        case p.Sort() | p.Window():
            return not node.presorted
        case p.Aggregate():
            return not (node.per_row or node.presorted)
        case p.SetOperation():
            return node.op != "UNION"
    return isinstance(node, p.GroupingSets)
