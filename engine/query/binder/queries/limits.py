"""Binds LIMIT, OFFSET and FETCH FIRST."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.binder.clause import SubqueryBinder
from exdbsql.engine.query.binder.expressions import NodeBinder
from exdbsql.engine.query.ir.expressions import Call, Coalesce, Const, Expr, Param
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    Cut,
    Filter,
    Limit,
    LimitWithTies,
    OneRow,
    OrderColumn,
    Plan,
    PointAccess,
    Project,
    Scan,
    SeekAccess,
)
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema import sqlstate
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT

_MOST: Final = 2**63 - 1


@lazy_dataclass(frozen=True)
class Limits:
    """The counts of one query. None stands for a missing clause."""

    limit: Expr | None = None
    offset: Expr | None = None
    with_ties: bool = False

    @classmethod
    def of(cls, context: StatementContext, queries: SubqueryBinder, node: syntax.Query, parent: Scope | None) -> Limits:
        """Bind the clauses, which may use the columns of outer queries."""

        def count(value: syntax.Expression | None, clause: str) -> Expr | None:
            if value is None or isinstance(value, syntax.Null):
                return None
            bound = NodeBinder(context, Scope(context, parent), queries, clause).bind(value)
            return operators.assigned(context, value, bound, BIGINT, clause)

        limit = count(node.limit, "LIMIT")
        if node.with_ties and not node.order:
            message = "WITH TIES cannot be specified without ORDER BY clause"
            raise context.error(node.limit, message, sqlstate.SYNTAX_ERROR)
        if node.with_ties and limit is None:
            raise context.error(node.limit, "row count cannot be null in FETCH FIRST ... WITH TIES clause", "2201W")
        most = context.variables.variables.row_limit if context.variables and node is context.tree else None
        if most is not None and not node.with_ties:
            limit = _at_most(limit, most)
        return cls(limit, count(node.offset, "OFFSET"), node.with_ties)

    def applied(self, plan: Plan, order: Sequence[OrderColumn]) -> Plan:
        """The selected rows of a plan that is sorted by `order`."""
        if self.with_ties and self.limit is not None:
            return LimitWithTies(plan, self.limit, self.offset, tuple(key.index for key in order))
        return plan if self.limit is None and self.offset is None else Limit(plan, self.limit, self.offset)

    def without_offset(self) -> Limits:
        """Limits that also keep the rows which OFFSET skips. They keep all rows if a count must not be evaluated twice."""
        if self.limit is None or not gives_the_same((self.limit, self.offset)):
            return Limits()
        if self.offset is None:
            return self
        counts = tuple(
            Coalesce(BIGINT, False, (e, Const(BIGINT, False, n))) for e, n in ((self.limit, _MOST), (self.offset, 0))
        )
        return Limits(Call(BIGINT, False, "+", f"min({{0}} + {{1}}, {_MOST})", counts), None, self.with_ties)


def _at_most(limit: Expr | None, most: int) -> Expr:
    """The smaller count. A negative one stays an error."""
    if limit is None:
        return Const(BIGINT, False, most)
    if isinstance(limit, Const) and limit.value is not None:
        return Const(BIGINT, False, min(limit.value, most))
    given = Coalesce(BIGINT, False, (limit, Const(BIGINT, False, most)))
    return Call(BIGINT, False, "least", f"min({{0}}, {most})", (given,))


def without_needless_limit(plan: Plan, database: Catalog) -> Plan:
    """Remove the outer LIMIT of an optimized query that has at most one row. Its code is then shorter."""
    match plan:
        case Limit(limit=Const(value=1 | 2), offset=None) if _has_at_most_one_row(plan.child, database):
            return replace(plan, limit=None) if plan.locks else plan.child
        case Cut() | Project() | Limit():
            return replace(plan, child=without_needless_limit(plan.child, database))
    return plan


def _has_at_most_one_row(plan: Plan, database: Catalog) -> bool:
    match plan:
        case Project() | Filter():
            return _has_at_most_one_row(plan.child, database)
        case Aggregate():
            return not plan.keys
        case Scan(access=SeekAccess(index=name, key=key)) if all(isinstance(part, Param) for part in key):
            store = database.table(plan.table)
            return store.indexes[name].unique and not (store.deferrable_keys or store.indexes[name].may_have_conflicts)
    return isinstance(plan, OneRow) or (isinstance(plan, Scan) and isinstance(plan.access, PointAccess))
