"""Moves the LIMIT out of a correlated EXISTS, so that the other rules see a plain subquery.

ORMs write ``EXISTS (SELECT 1 ... LIMIT 1)``. The count is a parameter of the plan, so a test for zero takes its place.
"""

from exdbsql.engine.query.ir.expressions import Call, Exists, Expr, Logical
from exdbsql.engine.query.ir.plan import Limit, Plan, Project, rewrite, used_rels, walk
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.schema.types.sql_types import BOOLEAN


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite every such EXISTS."""
    changed: Plan = rewrite(plan, _changed)
    return changed


def _changed(expr: Expr) -> Expr | None:
    match expr:
        case Exists(plan=Limit(child=Project() as query, limit=Expr() as count, offset=None, locks=())):
            is_fixed = not used_rels(count) and not any(isinstance(part, Plan) for part in walk(count))
            if is_fixed and used_rels(query) and gives_the_same((count, query.exprs)):
                template = "(limit_count({0}, 'LIMIT') != 0)"
                has_room = Call(BOOLEAN, False, "allows_rows", template, (count,), strict=False, is_quick=True)
                return Logical(BOOLEAN, False, "and", (has_room, Exists(BOOLEAN, False, rewrite(query, _changed))))
    return None
