"""Replaces the set of an IN or a hashed EXISTS by an index lookup for each row, where few rows are tested.

The rule runs last, because the number of tests depends on the join order and on whether a LIMIT stops the scan. It adds
the tested values as conditions to the subquery that `semi_joins` saved, plans that, and compares the costs. Conditions
do not pass a LIMIT, and a subquery that locks or is volatile is not saved. Such subqueries run once.

Where NULL differs from FALSE, as in NOT IN, further tests look for a NULL on either side.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import is_
from typing import Any, Final

from exdbsql.engine.query.ir import expressions as e
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Exists, Expr, HasMatch, InSubquery
from exdbsql.engine.query.ir.plan import Plan, holds_plan, plan_fields, used_rels, walk
from exdbsql.engine.query.ir.volatility import may_move
from exdbsql.engine.query.rules.access import access_paths
from exdbsql.engine.query.rules.common import Rule, Statistics
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import ITERATIONS, estimate, rows_wanted
from exdbsql.engine.query.rules.costs import Pricing, drivers, evaluations, is_blocking, is_parameterized
from exdbsql.engine.query.rules.sublinks.correlation import map_tests
from exdbsql.engine.query.rules.sublinks.plain_exists import unordered
from exdbsql.engine.query.rules.sublinks.semi_joins import as_exists
from exdbsql.engine.query.rules.subqueries.subquery_filters import parameterized
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN

_OUTPUT: Final = -1
"""The relation number of a subquery's rows in the conditions that are about to enter it."""
_CHEAPEST_PROBE: Final = 2 * unit_costs.GET
_FULL_SCAN: Final = 1000.0
"""The least cost of a set that reads a whole table. Under SERIALIZABLE, that read conflicts with every writer."""


def apply(plan: Plan, statistics: Statistics, plan_subquery: Rule) -> Plan:
    """Decide for every saved subquery. `plan_subquery` applies the rules that follow `semi_joins`."""
    return _Chooser(statistics, plan_subquery).visit(plan, 1.0, 1.0)


def _is_saved(node: object) -> bool:
    return isinstance(node, (InSubquery, HasMatch)) and node.unplanned is not None


def _with_decided_drivers(scan: p.Scan) -> Plan:
    """An IN whose values an index looks up keeps its set, also in the filters and for a recheck."""
    lists = drivers(scan)

    def decided(expr: Expr) -> Expr | None:
        return replace(expr, unplanned=None) if isinstance(expr, InSubquery) and expr in lists else None

    return p.rewrite(scan, decided) if lists else scan


def _mapped(node: Any, change: Callable[[str, Any], Any]) -> Any:
    """Apply `change` to the name and value of each field that holds a plan."""
    fields = ((name, getattr(node, name)) for name in plan_fields(node))
    changes = {name: new for name, old in fields if (new := change(name, old)) is not old}
    return replace(node, **changes) if changes else node


class _Chooser:
    """Visits a plan from the top, and tracks how often each part runs."""

    def __init__(self, statistics: Statistics, plan_subquery: Rule) -> None:
        self._statistics, self._plan_subquery, self._pricing = statistics, plan_subquery, Pricing(statistics)
        self._decided: dict[tuple[Expr, float, bool], Expr] = {}

    @recursive
    def visit(self, node: Plan, loops: float, share: float) -> Plan:
        """Decide inside a node that runs `loops` times, each time for a leading `share` of its rows."""
        if not any(map(_is_saved, walk(node))):
            return node
        loops, share = loops if used_rels(node) else 1.0, 1.0 if is_blocking(node) else share
        if isinstance(node, p.Scan) and any(map(_is_saved, drivers(node))):
            return self._driven_scan(node, loops, share)

        def change(name: str, value: Any) -> Any:
            if isinstance(value, Plan):
                repeats, needed = self._demand(node, value, share)
                return self.visit(value, loops * repeats, needed)
            tests = loops * max(1.0, evaluations(node, self._statistics) * share)
            return self._in_expressions(value, tests, is_filter=name in ("filters", "conditions"))

        changed: Plan = _mapped(node, change)
        return changed

    def _driven_scan(self, scan: p.Scan, loops: float, share: float) -> Plan:
        """A subquery that drives a scan is read whole. Under a LIMIT, testing the first rows can cost less."""
        driven = self.visit(_with_decided_drivers(scan), loops, share)
        if share >= 1.0 or used_rels(scan) or not may_move(scan):
            return driven
        if isinstance(access := scan.access, p.RangeAccess) and access.is_ordered:
            if access.nulls_swapped or not holds_plan(access.alternatives):
                return driven
            tested = replace(scan, access=replace(access, alternatives=()))  # They only narrow the range.
        else:
            filters = map_tests((*scan.ensured, *scan.filters), as_exists)
            tested = access_paths.choose(replace(scan, access=None, filters=filters, ensured=()), self._statistics)
        probing = self.visit(_with_decided_drivers(tested), loops, share)
        return min(driven, probing, key=lambda one: self._pricing.cost(one).of_share(share))

    def _demand(self, node: Plan, child: Plan, share: float) -> tuple[float, float]:
        """How often one run of a node runs an input, and the share of its rows that it reads."""
        match node:
            case p.Limit() | p.LimitWithTies() if wanted := rows_wanted(node, self._statistics):
                return 1.0, share * min(1.0, wanted / estimate(child, self._statistics))
            case p.Join() if child is node.right:
                return max(1.0, estimate(node.left, self._statistics) * share * is_parameterized(node)), 1.0
            case p.Recursive():
                return ITERATIONS if child is node.step else 1.0, 1.0
        return 1.0, share

    @recursive
    def _in_expressions(self, value: Any, tests: float, *, is_filter: bool) -> Any:
        """Decide inside expressions that are evaluated `tests` times. In a filter, NULL has the effect of FALSE."""
        if not holds_plan(value):
            return value
        if isinstance(value, Plan):
            return self.visit(value, tests, 1.0)
        if isinstance(value, tuple):
            items = tuple([self._in_expressions(item, tests, is_filter=is_filter) for item in value])
            return value if all(map(is_, value, items)) else items
        if isinstance(value, Exists):
            return _mapped(value, lambda _, query: self.visit(query, tests, 1 / estimate(query, self._statistics)))
        below = is_filter and isinstance(value, e.Logical)

        def inside(_: str, part: Any) -> Any:
            return self._in_expressions(part, tests, is_filter=below)

        if not _is_saved(value):
            return _mapped(value, inside)
        # Both forms of a subquery contain its own subqueries. Deciding for these twice would take exponential time.
        if (key := (replace(value, plan=value.unplanned), tests, is_filter)) not in self._decided:
            changed = _mapped(value, inside)
            self._decided[key] = self._cheaper_probe(changed, tests, is_filter) or replace(changed, unplanned=None)
        return self._decided[key]

    def _cheaper_probe(self, test: InSubquery | HasMatch, tests: float, is_filter: bool) -> Expr | None:
        by_set = self._pricing.of_subquery(test) + tests * unit_costs.PROBE
        if any(type(node) is p.Scan and node.access is None for node in walk(test.plan)):
            by_set = max(by_set, _FULL_SCAN)
        if by_set <= tests * _CHEAPEST_PROBE or any(type(part) is e.Accumulator for part in walk(test.args)):
            return None
        query = test.unplanned
        assert isinstance(query, Plan)
        keys = [e.Column(c.type, c.nullable, _OUTPUT, at, c.name) for at, c in enumerate(p.output_columns(query))]
        pairs = zip(keys, test.args, strict=True)
        found = self._exists(query, [e.Compare(BOOLEAN, a.nullable or b.nullable, "==", a, b) for a, b in pairs], tests)
        if found is None or not _uses_index(found.plan, used_rels(test.args)):
            return None
        by_probes = self._pricing.of_subquery(found) * (tests if used_rels(found) else 1.0)
        if by_probes >= by_set:
            return None
        if is_filter or isinstance(test, HasMatch) or not any(one.nullable for one in (*keys, *test.args)):
            return _by_branch(found.plan)
        unknown = self._is_unknown(query, test.args[0], keys[0]) if len(keys) == 1 else None
        whens = unknown and ((found, e.true()), (unknown, e.null(BOOLEAN)))
        return e.Case(BOOLEAN, True, whens, e.Const(BOOLEAN, False, False)) if whens else None

    def _is_unknown(self, query: Plan, arg: Expr, key: Expr) -> Expr | None:
        """The condition under which an IN without a match is NULL. Its subqueries run once."""
        cases: list[Expr] = []
        if key.nullable:
            if (has_null := self._exists(query, [e.IsNull(BOOLEAN, False, key, False)], 1.0)) is None:
                return None
            cases.append(has_null)
        if arg.nullable:
            if (has_rows := self._exists(query, [], 1.0)) is None:
                return None
            cases.append(e.Logical(BOOLEAN, False, "and", (e.IsNull(BOOLEAN, False, arg, False), has_rows)))
        return cases[0] if len(cases) == 1 else e.Logical(BOOLEAN, False, "or", tuple(cases))

    def _exists(self, query: Plan, conditions: Sequence[Expr], tests: float) -> Exists | None:
        """The planned test for a row that meets conditions on the output, or None if they cannot enter the query."""
        rows = p.Derived(_OUTPUT, query, "probe", len(p.output_columns(query)))
        if (entered := parameterized(rows, conditions, self._statistics)) is None:
            return None
        test = Exists(BOOLEAN, False, unordered(entered.plan))
        outer = p.Project(p.OneRow(), (test,), (p.OutputColumn("found", BOOLEAN, False),), 1)
        planned = self._plan_subquery(outer, self._statistics)
        assert isinstance(planned, p.Project)
        found: Exists = self._in_expressions(planned.exprs[0], tests, is_filter=False)
        return found


def _by_branch(query: Plan) -> Expr:
    """EXISTS of a query. Each branch of a UNION gets its own, which stops at its first row."""
    match query:
        case p.Project(child=p.Derived(plan=p.SetOperation(op="UNION") as union)):
            return _by_branch(union)
        case p.SetOperation(op="UNION"):
            return e.Logical(BOOLEAN, False, "or", (_by_branch(query.left), _by_branch(query.right)))
    return Exists(BOOLEAN, False, query)


def _uses_index(probe: Plan, outer: set[int]) -> bool:
    """Without an index, a wrong estimate of the number of tests would make the time quadratic."""
    accesses = (node.access for node in walk(probe) if type(node) is p.Scan and type(node.access) is not p.HashAccess)
    return not outer or any(used_rels(access) & outer for access in accesses)
