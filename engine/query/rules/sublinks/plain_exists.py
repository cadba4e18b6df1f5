"""Reduces the subquery of EXISTS to what decides whether it has a row, as PostgreSQL does.

ORDER BY and DISTINCT are removed, and code generation ignores the outputs that remain. A subquery that locks is kept.

ORMs write ``EXISTS (SELECT 1 ... LIMIT 1)``. The count is a parameter of the plan, so a test for zero takes its place.
They also compare EXISTS with TRUE or FALSE, which hides the semi-join.
"""

from exdbsql.engine.query.ir.expressions import Call, Compare, Const, Exists, Expr, IsTruth, Logical, Not
from exdbsql.engine.query.ir.plan import Cut, Distinct, Limit, Plan, Project, Sort, rewrite, used_rels, walk
from exdbsql.engine.query.ir.volatility import gives_the_same, is_observable, locks_rows
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.schema.types.sql_types import BOOLEAN


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite every such EXISTS."""
    return rewrite(plan, _changed)


def _changed(expr: Expr) -> Expr | None:
    match expr:
        case IsTruth(arg=Exists() as test):
            found: Expr = rewrite(test, _changed)
            return found if expr.value is not expr.negated else Not(BOOLEAN, False, found)
        case Compare(op="==", left=Exists() as test, right=Const(value=bool() as wanted)):
            return _changed(IsTruth(BOOLEAN, False, test, wanted, False))
    if not isinstance(expr, Exists) or locks_rows(expr):
        return None
    match unordered(expr.plan):
        case Project() as query if query is not expr.plan:
            return Exists(BOOLEAN, False, rewrite(query, _changed))
        case Limit(child=child, limit=Expr() as count, offset=None) if isinstance(rows := unordered(child), Project):
            is_fixed = not used_rels(count) and not any(isinstance(part, Plan) for part in walk(count))
            if is_fixed and gives_the_same(count) and (used_rels(rows) or is_observable(rows.exprs)):
                template = "(limit_count({0}, 'LIMIT') != 0)"
                has_room = Call(BOOLEAN, False, "allows_rows", template, (count,), strict=False, is_quick=True)
                return Logical(BOOLEAN, False, "and", (has_room, Exists(BOOLEAN, False, rewrite(rows, _changed))))
    return None


def unordered(plan: Plan) -> Plan:
    """A query without the nodes that do not decide whether it has a row."""
    while isinstance(plan, (Cut, Sort, Distinct)):
        plan = plan.child
    return plan
