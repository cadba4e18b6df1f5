"""Rewrites ``a LEFT JOIN b ON ... WHERE b.x IS NULL`` to NOT EXISTS, which stops at the first match.

The column must not be NULL in any matching row, and the query must read no other column of the table. A statement with
a locking clause keeps its joins, because a recheck treats a join and a subquery differently.
"""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Column, Exists, Expr, IsNull, Not, conjuncts, true
from exdbsql.engine.query.ir.plan import Aggregate, Filter, Join, OutputColumn, Plan, Project, Scan, used_rels, walk
from exdbsql.engine.query.ir.strictness import rejects_nulls
from exdbsql.engine.query.ir.volatility import may_move
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite the WHERE clause of every query."""
    if not any(type(node) is Join and node.kind == "left" for node in walk(plan)) or not may_move(plan):
        return plan
    return map_plans(plan, lambda node: _changed(node, statistics))


def _changed(node: Plan, statistics: Statistics) -> Plan:
    if not isinstance(node, (Project, Aggregate)) or not isinstance(node.child, Filter) or node.child.is_one_time:
        return node
    stream, tests = node.child.child, tuple(part for one in node.child.conditions for part in conjuncts(one))
    for at, test in enumerate(tests):
        if not (isinstance(test, IsNull) and not test.negated and isinstance(test.arg, Column)):
            continue
        if found := _without_join(stream, test.arg, statistics):
            filtered = Filter(found[0], (*tests[:at], found[1], *tests[at + 1 :]))
            others = replace(node, child=replace(filtered, conditions=tests[:at] + tests[at + 1 :]))
            if test.arg.rel not in used_rels(others):
                node, stream, tests = replace(node, child=filtered), filtered.child, filtered.conditions
    return node


@recursive
def _without_join(stream: Plan, column: Column, statistics: Statistics) -> tuple[Plan, Expr] | None:
    """The stream without the left join of a column's table, and the condition that replaces the join."""
    match stream:
        case Join(kind="left", right=(Scan() as scan) | Filter(child=Scan() as scan)) if scan.rel == column.rel:
            if not _is_never_null(column, scan, stream, statistics):
                return None
            rows = Project(
                Filter(stream.right, stream.conditions), (true(),), (OutputColumn("found", BOOLEAN, False),), 1
            )
            return stream.left, Not(BOOLEAN, False, Exists(BOOLEAN, False, rows))
        case Join(kind="inner" | "left") if found := _without_join(stream.left, column, statistics):
            return replace(stream, left=found[0]), found[1]
    return None


def _is_never_null(column: Column, scan: Scan, join: Join, statistics: Statistics) -> bool:
    def is_column(expr: Expr) -> bool:
        return isinstance(expr, Column) and (expr.rel, expr.index) == (column.rel, column.index)

    if any(rejects_nulls(condition, is_column) for condition in join.conditions):
        return True
    table = statistics.table(scan.table)
    return column.index < len(table.columns) and not table.may_be_null(table.columns[column.index])
