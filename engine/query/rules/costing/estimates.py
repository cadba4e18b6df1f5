"""Estimates how many rows a plan node gives, at any stage of planning.

The estimate is for one run of the node: columns of outer relations count as values. Conditions are assumed to be
independent. Of two equal columns, the one with more distinct values is assumed to contain all values of the other
(Selinger et al., Access Path Selection in a Relational Database Management System, 1979).

`Statistics` judges the conditions on one table. This module judges those with other relations or with subqueries.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from math import prod
from typing import Final

from exdbsql.engine.query.ir import expressions as e
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Expr, HasMatch, InSubquery, ScalarSubquery
from exdbsql.engine.query.ir.plan import Join, Limit, Plan, Project, Scan, holds_plan, used_rels, walk
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.indexes.index_searches import SEARCH_SHARE, is_searchable
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN

type Relations = Mapping[int, Plan]
"""The nodes that provide relations, by relation number."""

OTHER_SHARE: Final = 1 / 3
"""The selectivity of a condition of which nothing is known."""
ITERATIONS: Final = 10.0
"""The assumed number of steps of a recursive query."""

_BETWEEN_SHARE: Final = 0.001
_LEAST_NEGATED_SHARE: Final = 0.1
_UNKNOWN_LIMIT: Final = 100.0
_UNKNOWN_LIST: Final = 10.0
_MOST_ROWS: Final = 1e100

_ELEMENTS: Final = 10.0
_SOME_ROWS: Final = 100.0
_CATALOG_ROWS: Final = 1000.0
_POSTGRESQL_DEFAULT: Final = 1000.0

_MANY_MATCHES: Final = 32
"""If an average value has fewer rows, a count before each execution would cost too much of the statement's time."""


def estimate(plan: Plan, statistics: Statistics) -> float:
    """The rows of one run of a node; at least one."""
    return max(1.0, expected_rows(plan, statistics))


def expected_rows(plan: Plan, statistics: Statistics) -> float:
    """Like `estimate`, but below one for a node that is empty in most runs."""
    known = statistics.estimated_rows.get(id(plan))
    if known is None:
        known = statistics.estimated_rows[id(plan)] = plan, min(_MOST_ROWS, _rows(plan, statistics))
    return known[1]


@recursive
def _rows(plan: Plan, statistics: Statistics) -> float:
    match plan:
        case Scan():
            return statistics.row_count(plan.table) * _scan_share(plan, (*plan.ensured, *plan.filters), statistics)
        case p.Filter(child=child, is_one_time=False):
            return expected_rows(child, statistics) * share_of(plan.conditions, relations_of(child), statistics)
        case Join():
            return _join_rows(plan, statistics)
        case p.Project() | p.Sort() | p.Cut() | p.Filter() | p.Window() | p.Gathered():
            return expected_rows(plan.child, statistics)
        case p.Derived(plan=query) | p.With(body=query) | p.CteScan(definition=Plan() as query):
            return expected_rows(query, statistics)
        case p.Limit() | p.LimitWithTies():
            rows, count = expected_rows(plan.child, statistics), plan.limit
            return rows if count is None else min(rows, _count(count, statistics))
        case p.Aggregate():
            return _groups(plan.keys, plan.child, statistics)
        case p.GroupingSets():
            return sum(_groups([plan.keys[at] for at in one], plan.child, statistics) for one in plan.sets)
        case p.Distinct(child=child):
            return _distinct_rows(child, plan.on or range(len(p.output_columns(child))), statistics)
        case p.FunctionScan():
            return _function_rows(plan.calls, statistics)
        case p.ProjectSet():
            return expected_rows(plan.child, statistics) * _function_rows(plan.calls, statistics)
        case p.SetOperation():
            left, right = expected_rows(plan.left, statistics), expected_rows(plan.right, statistics)
            return {"UNION": left + right, "INTERSECT": min(left, right), "EXCEPT": left}[plan.op]
        case p.Recursive():
            return estimate(plan.base, statistics) + ITERATIONS * estimate(plan.step, statistics)
        case p.ParamRows():
            return float(plan.count)
        case p.Values():
            return float(len(plan.rows))
    return 1.0


def _function_rows(calls: Iterable[Expr], statistics: Statistics) -> float:
    """The rows of set-returning calls whose results are zipped."""
    return max((_call_rows(call, statistics) for call in calls), default=1.0)


def _call_rows(call: Expr, statistics: Statistics) -> float:
    match call:
        case Call(template="[({0},)]"):  # The function is a scalar one.
            return 1.0
        case Call(routine=called) if called is not None:
            return _SOME_ROWS if called.routine.rows in (0.0, _POSTGRESQL_DEFAULT) else called.routine.rows
        case Call(args=(Call() as inner,)) if inner.name == call.name:  # It expands the records of the inner call.
            return _call_rows(inner, statistics)
        case Call(name="unnest" | "generate_subscripts", args=(array, *_)):
            length = statistics.magnitude(array)
            return _ELEMENTS if length is None else max(1.0, length)
        case Call(name="generate_series", args=(start, stop, *step)) if start.known_type.is_integer:
            span = Call(stop.type, True, "-", "({0} - {1})", (stop, start))
            steps = Call(stop.type, True, "/", "({0} // ({1} or 1))", (span, *step)) if step else span
            count = statistics.magnitude(steps)
            return _SOME_ROWS if count is None else max(1.0, count + 1.0)
        case Call(name="system_rows"):
            return _CATALOG_ROWS
    return _SOME_ROWS


def rows_wanted(limit: p.Limit | p.LimitWithTies, statistics: Statistics) -> float | None:
    """The rows that a LIMIT and its OFFSET read, or None for all."""
    if limit.limit is None:
        return None
    return max(1.0, sum(_count(part, statistics) for part in (limit.limit, limit.offset) if part is not None))


def _count(expr: Expr, statistics: Statistics) -> float:
    known = statistics.magnitude(expr)
    return _UNKNOWN_LIMIT if known is None else max(0.0, float(known))


def _join_rows(join: Join, statistics: Statistics) -> float:
    left, right = expected_rows(join.left, statistics), expected_rows(join.right, statistics)
    keys = [e.Compare(BOOLEAN, True, "==", a, b) for a, b in zip(join.left_keys, join.right_keys, strict=True)]
    rows = left * right * share_of((*keys, *join.conditions), relations_of(join), statistics)
    return rows if join.kind == "inner" else max(rows, left, right if join.kind == "full" else 0.0)


def relations_of(*streams: Plan) -> dict[int, Plan]:
    """The relations that streams provide."""
    found: dict[int, Plan] = {}
    todo = list(streams)
    while todo:
        node = todo.pop()
        if isinstance(node, p.RELATIONS):
            found[node.rel] = node
        if isinstance(node, Join):
            todo += node.left, node.right
        elif isinstance(node, (p.Filter, p.Gathered, p.Window, p.ProjectSet)):
            todo.append(node.child)
    return found


def scans_by_rel(plan: Plan | tuple[Plan, ...]) -> dict[int, Scan]:
    """The tables in a plan by their relation numbers."""
    return {node.rel: node for node in walk(plan) if isinstance(node, Scan)}


def covers_unique_key(scan: Scan, columns: Iterable[Expr], statistics: Statistics) -> bool:
    """Whether no two rows of the table agree in these columns."""
    table = statistics.table(scan.table)
    positions = {c.index for c in columns if isinstance(c, Column) and c.rel == scan.rel}
    keys = filter(None, [table.primary_key]) if table.has_late_constraints else table.certain_keys
    return any(set(table.column_positions(key.columns)) <= positions for key in keys)


# distinct values


def _groups(keys: Sequence[Expr], stream: Plan, statistics: Statistics) -> float:
    relations = relations_of(stream)
    by_rel: dict[int, float] = {}
    for key in keys:
        for rel in used_rels(key) & relations.keys():
            by_rel[rel] = by_rel.get(rel, 1.0) * distinct_values(key, {rel: relations[rel]}, statistics)
    groups = prod(min(count, estimate(relations[rel], statistics)) for rel, count in by_rel.items())
    return min(groups, expected_rows(stream, statistics)) if keys else 1.0


def _distinct_rows(query: Plan, positions: Iterable[int], statistics: Statistics) -> float:
    return min(expected_rows(query, statistics), prod(_column_values(query, at, statistics) for at in positions))


def distinct_values(expr: Expr, relations: Relations, statistics: Statistics) -> float:
    """The distinct values of an expression in the unfiltered tables that it comes from. A value counts as one."""
    if isinstance(expr, Column):
        return _column_values(relations[expr.rel], expr.index, statistics) if expr.rel in relations else 1.0
    columns = [part for part in walk(expr) if isinstance(part, Column)]
    found = max((distinct_values(column, relations, statistics) for column in columns), default=1.0)
    return min(2.0, found) if expr.type == BOOLEAN else found


def _column_values(plan: Plan, at: int, statistics: Statistics) -> float:
    """Trace a column to its table. A computed one counts as its first operand, and one without a table as unique."""
    while True:
        match plan:
            case Scan() if at < len(statistics.table(plan.table).columns):
                return statistics.distinct(plan.table, at)
            case Scan():
                return max(1.0, statistics.row_count(plan.table))
            case p.Derived(plan=query) | p.With(body=query) | p.SetOperation(left=query):
                plan = query
            case p.CteScan(definition=p.Project() | p.Limit() | p.Cut() | p.Sort() | p.Distinct() as query):
                plan = query
            case p.Sort() | p.Cut() | p.Distinct() | p.Limit() | p.LimitWithTies():
                plan = plan.child
            case p.Project(exprs=exprs) | p.Aggregate(keys=exprs) | p.GroupingSets(keys=exprs) if at < len(exprs):
                inputs = relations_of(plan.child)
                column = next((c for c in walk(exprs[at]) if isinstance(c, Column) and c.rel in inputs), None)
                if column is None:
                    return 1.0
                plan, at = inputs[column.rel], column.index
            case p.Window():  # A rank has about as many values as a partition has rows.
                partitions = _groups(plan.calls[at].spec.partition, plan.child, statistics)
                return estimate(plan, statistics) / max(1.0, partitions)
            case _:
                return estimate(plan, statistics)


# selectivity


def share_of(conditions: Iterable[Expr], relations: Relations, statistics: Statistics) -> float:
    """The share of all combinations of rows of `relations` that meet the conditions."""
    by_rels: dict[frozenset[int], list[Expr]] = {}
    for condition in conditions:
        for part in e.conjuncts(condition):
            test = _with_looked_up_value(part, relations, statistics)
            by_rels.setdefault(frozenset(used_rels(test) & relations.keys()), []).append(test)
    share = 1.0
    for rels, parts in by_rels.items():
        if len(rels) == 1 and isinstance(scan := relations[min(rels)], Scan):
            share *= _scan_share(scan, tuple(parts), statistics)
        elif rels:
            share *= _joint_share(parts, {rel: relations[rel] for rel in rels}, statistics)
    return share


def _scan_share(scan: Scan, conditions: tuple[Expr, ...], statistics: Statistics) -> float:
    local, others = list[Expr](), list[Expr]()
    for condition in conditions:
        if scan.rel in (rels := used_rels(condition)):
            test = (
                _with_looked_up_value(condition, {scan.rel: scan}, statistics) if holds_plan(condition) else condition
            )
            (others if len(rels) > 1 or holds_plan(test) else local).append(test)
    share = statistics.share(replace(scan, filters=tuple(local), access=None, ensured=())) if local else 1.0
    return share * _joint_share(others, {scan.rel: scan}, statistics) if others else share


@recursive
def _joint_share(conditions: Sequence[Expr], relations: Relations, statistics: Statistics) -> float:
    """The selectivity of conditions on the same relations. Two opposite bounds of one expression count together."""
    share, equalities = 1.0, []
    lesser, greater = set[Expr](), set[Expr]()
    for condition in conditions:
        match condition:
            case e.Compare(op="==", left=a, right=b) | e.IsDistinct(negated=True, left=a, right=b):
                equalities.append((a, b))
            case e.Compare(op="<" | "<=", left=a, right=b) | e.Compare(op=">" | ">=", left=b, right=a):
                share *= _BETWEEN_SHARE / OTHER_SHARE if a in greater or b in lesser else OTHER_SHARE
                lesser.add(a)
                greater.add(b)
            case _:
                share *= min(1.0, _single_share(condition, relations, statistics))
    return share * _equal_share(equalities, relations, statistics) if equalities else share


def _single_share(condition: Expr, relations: Relations, statistics: Statistics) -> float:
    match condition:
        case e.Logical(op="or"):
            return 1.0 - prod(1.0 - share_of((arg,), relations, statistics) for arg in condition.args)
        case e.Not():
            return max(_LEAST_NEGATED_SHARE, 1.0 - share_of((condition.arg,), relations, statistics))
        case e.Compare(op="!=") | e.IsDistinct() | e.IsNull(negated=True):
            return 1.0
        case e.Exists():
            return expected_rows(condition.plan, statistics)
        case e.InSubquery(args=args, plan=query) | e.HasMatch(args=args, plan=query):
            possible = prod(distinct_values(arg, relations, statistics) for arg in args)
            possible = min(possible, prod(_all_rows(one, statistics) for one in relations.values()))
            is_traced = not any(isinstance(node, p.SetOperation) for node in walk(query))
            keys = _distinct_rows(query, range(len(args)), statistics) if is_traced else estimate(query, statistics)
            return keys / possible
        case e.InList(arg=arg, items=items):
            count = sum(item.count if isinstance(item, e.ParamList) else 1 for item in items)
            return count / max(distinct_values(one, relations, statistics) for one in (arg, items[0]))
        case e.InArray(arg=arg, array=array) | e.Call(name="== ANY", args=(arg, array)) if used_rels(arg):
            length = estimate(array.plan, statistics) if isinstance(array, e.ScalarSubquery) else None
            length = length or statistics.magnitude(array) or _UNKNOWN_LIST
            return length / distinct_values(arg, relations, statistics)
    scans = (scan for scan in relations.values() if isinstance(scan, Scan))
    return SEARCH_SHARE if any(is_searchable(scan, condition, statistics) for scan in scans) else OTHER_SHARE


def _equal_share(equalities: list[tuple[Expr, Expr]], relations: Relations, statistics: Statistics) -> float:
    """The selectivity of equalities. Several columns together tell rows apart no better than a unique key does."""
    equalities = [pair for pair in equalities if not all(_is_fixed(side, relations) for side in pair)]
    share = 1.0 / prod(max(distinct_values(side, relations, statistics) for side in pair) for pair in equalities)
    if len(equalities) <= 1:
        return share
    sides = [side for pair in equalities for side in pair]
    keyed = [one for one in relations.values() if isinstance(one, Scan) and covers_unique_key(one, sides, statistics)]
    least = 1.0 / max(_all_rows(one, statistics) for one in keyed or relations.values())
    return least if keyed else max(share, least)


def _is_fixed(expr: Expr, relations: Relations) -> bool:
    """Whether the scan of a column equates it with a value. Two such columns that are joined have the same value."""
    scan = relations.get(expr.rel) if isinstance(expr, Column) else None
    return isinstance(scan, Scan) and any(
        isinstance(one, e.Compare) and one.op == "==" and expr in (one.left, one.right) and len(used_rels(one)) == 1
        for one in (*scan.ensured, *scan.filters)
    )


def _all_rows(relation: Plan, statistics: Statistics) -> float:
    if isinstance(relation, Scan):
        return max(1.0, statistics.row_count(relation.table))
    return estimate(relation, statistics)


def _with_looked_up_value(condition: Expr, relations: Mapping[int, Plan], statistics: Statistics) -> Expr:
    """``column = value`` for an equality with a column of a single row. Any other condition is returned as it is.

    An estimate can then use a value that the statement looks up by a unique key.
    In ``tenant_id = (SELECT id FROM tenant WHERE slug = $1)``, and in the equivalent join, the number of rows depends
    on the tenant. The restated condition can be counted like ``tenant_id = $1``. It ignores snapshots, so no plan may
    contain it.
    """
    match condition:
        case Compare(op="==", left=left, right=right):
            pairs = [(left, right), (right, left)]
        case InSubquery(args=(arg,)) | HasMatch(args=(arg,)):
            pairs = [(arg, ScalarSubquery(arg.type, True, condition.plan))]
        case _:
            return condition
    for column, other in pairs:
        if isinstance(column, Column) and isinstance(scan := relations.get(column.rel), Scan):
            source = _source(other, relations)
            is_wanted = source and source[0] is not scan and _has_many_matches(scan, column, statistics)
            if source and is_wanted and (value := statistics.looked_up(*source)):
                return Compare(BOOLEAN, True, "==", column, value)
    return condition


def _source(value: Expr, relations: Mapping[int, Plan]) -> tuple[Scan, Column] | None:
    """The filtered scan and the column that a value comes from."""
    scan = relations.get(value.rel) if isinstance(value, Column) else None
    if isinstance(value, ScalarSubquery) and not value.whole:
        query = value.plan.child if isinstance(value.plan, Limit) else value.plan
        if isinstance(query, Project):
            scan, value = query.child, query.exprs[0]
    if isinstance(scan, Scan) and isinstance(value, Column) and value.rel == scan.rel:
        return (scan, value) if scan.filters or scan.ensured else None
    return None


def _has_many_matches(scan: Scan, column: Column, statistics: Statistics) -> bool:
    """A column that the scan itself equates with a value is already counted."""
    equalities = (one for one in (*scan.ensured, *scan.filters) if isinstance(one, Compare) and one.op == "==")
    if any(column in (one.left, one.right) and not holds_plan(one) for one in equalities):
        return False
    if column.index >= len(statistics.table(scan.table).columns):
        return False
    return statistics.row_count(scan.table) >= _MANY_MATCHES * statistics.distinct(scan.table, column.index)
