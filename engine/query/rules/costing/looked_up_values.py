"""Lets estimates use a value that the statement looks up by a unique key.

In ``tenant_id = (SELECT id FROM tenant WHERE slug = $1)``, and in the equivalent join, the number of rows depends on the
tenant. The restated condition can be counted like ``tenant_id = $1``. It ignores snapshots, so no plan may contain it.
"""

from collections.abc import Mapping
from typing import Final

from exdbsql.engine.query.ir.expressions import Column, Compare, Expr, HasMatch, InSubquery, ScalarSubquery
from exdbsql.engine.query.ir.plan import Limit, Plan, Project, Scan, holds_plan
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.schema.types.sql_types import BOOLEAN

_MANY_MATCHES: Final = 32
"""If an average value has fewer rows, a count before each execution would cost too much of the statement's time."""


def with_looked_up_value(condition: Expr, relations: Mapping[int, Plan], statistics: Statistics) -> Expr:
    """``column = value`` for an equality with a column of a single row. Any other condition is returned as it is."""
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
