"""Rewrites an EXISTS that is correlated only by equalities to a lookup in the set of the subquery's keys.

For ``EXISTS (SELECT ... FROM b WHERE b.x = a.x AND b.y > 0)``, the set has each qualifying ``b.x``. NULL is neither
stored nor looked up. The result is therefore never unknown, and NOT EXISTS is its negation.

This is the normal form of a semi-join. `semi_joins` and `subquery_probes` choose how it runs. A subquery stays
correlated if it locks, is volatile, or might fail for a row that no outer row asks for.
"""

from __future__ import annotations

from exdbsql.engine.query.ir.expressions import Exists, Expr, HasMatch, Logical
from exdbsql.engine.query.ir.plan import Plan, SetOperation, rewrite, used_rels
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.sublinks.correlation import keys_of
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite every such EXISTS, the innermost first."""
    return rewrite(plan, _changed)


def _changed(expr: Expr) -> Expr | None:
    if not isinstance(expr, Exists):
        return None
    query = rewrite(expr.plan, _changed)
    return _hashed(query) or (expr if query is expr.plan else Exists(BOOLEAN, False, query))


@recursive
def _hashed(query: Plan) -> Expr | None:
    if isinstance(query, SetOperation) and query.op == "UNION":
        left, right = _hashed(query.left), _hashed(query.right)
        return left and right and Logical(BOOLEAN, False, "or", (left, right))
    keys = keys_of(query, outer) if (outer := used_rels(query)) else None
    return HasMatch(BOOLEAN, False, keys.args, keys.query) if keys and keys.is_exact else None
