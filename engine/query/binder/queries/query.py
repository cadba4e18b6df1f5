"""Binds queries: WITH, VALUES and set operations here, and SELECT through `select`.

The resulting plan is correct without optimization.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.expressions import NodeBinder
from exdbsql.engine.query.binder.queries import locking_clauses
from exdbsql.engine.query.binder.queries.limits import Limits
from exdbsql.engine.query.binder.queries.locking_clauses import InheritedClause
from exdbsql.engine.query.binder.queries.order_by import OrderBinder
from exdbsql.engine.query.binder.queries.select import SelectBinder
from exdbsql.engine.query.binder.queries.select_list import expanded
from exdbsql.engine.query.binder.queries.with_clause import CommonTable, CommonTables
from exdbsql.engine.query.binder.scalars.value_domains import common_domain
from exdbsql.engine.query.ir.expressions import Const
from exdbsql.engine.query.ir.plan import Cut, OutputColumn, Plan, SetOperation, Sort, Values, output_columns
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.alternatives import unify_alternatives
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.labels import selects_label
from exdbsql.engine.query.semantics.outputs import convert_outputs, settle
from exdbsql.engine.query.semantics.scope import Scope, Source
from exdbsql.engine.query.semantics.set_returning import SetCalls
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_query
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import TEXT
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored


class QueryBinder:
    """Binds queries. `ctes` holds the common table expressions in scope, by name."""

    def __init__(self, context: StatementContext, ctes: Mapping[str, CommonTable] | None = None) -> None:
        self.context = context
        self.ctes = dict(ctes or {})

    def nested(self) -> QueryBinder:
        """A binder whose further common table expressions this one does not see."""
        return QueryBinder(self.context, self.ctes)

    def expressions(self, scope: Scope, clause: str, sets: SetCalls | None = None) -> ExpressionBinder:
        """A binder for the expressions of one clause."""
        return NodeBinder(self.context, scope, self, clause, None, sets)

    @recursive
    def bind(self, node: syntax.Query, parent: Scope | None, inherited: InheritedClause | None = None) -> Plan:
        """The plan of a query whose expressions may use the columns of `parent`.

        `inherited` is the locking clause of the query that has this one in its FROM clause.
        """
        if node.with_ is None:
            return self.body(node, parent, inherited)
        tables = CommonTables(self.context)
        return tables.around(tables.define(node.with_, self, parent).body(node, parent, inherited))

    def body(self, node: syntax.Query, parent: Scope | None, inherited: InheritedClause | None = None) -> Plan:
        """Like `bind`, for a query whose WITH clause is already in `ctes`."""
        if isinstance(node, syntax.Select):
            return SelectBinder(self, node, parent, inherited).bind()
        locking_clauses.check_not_locked(node, inherited)
        if isinstance(node, syntax.Values) and node.order:  # Its sort keys may be any expressions.
            return self.body(_selected(node), parent)
        if isinstance(node, syntax.SetOperation):
            plan = self._set_operation(node, parent)
        else:
            assert isinstance(node, syntax.Values)
            plan = self._values(node, parent)
        ordering, columns = OrderBinder(self.context), output_columns(plan)
        order = ordering.over_columns(node.order, columns)
        if order:
            plan = Sort(ordering.with_images(plan), tuple(order))
        plan = Limits.of(self.context, self, node, parent).applied(plan, order)
        return Cut(plan, len(columns)) if ordering.images else plan

    def bind_text(
        self, query: str, rel: int, inherited: InheritedClause | None = None, role: str = ""
    ) -> tuple[StatementContext, Plan]:
        """The plan of a view's query, whose literals are constants, with relation numbers above `rel`."""

        def bind() -> tuple[StatementContext, Plan]:
            tree = parse_query(query)
            inner = self.context.for_stored_text(query, tree, role)
            inner.next_rel = max(rel, inner.next_rel)
            return inner, settle(inner, QueryBinder(inner).bind(tree, None, inherited))

        return in_utc(lambda: bind_stored(bind))

    def bind_materialized(self, query: str) -> tuple[StatementContext, Plan]:
        """Like `bind_text`, with the session's Python functions and time zone.

        The timestamps that releases stored in such a query have no time zone.
        """
        tree, outer = parse_query(query), self.context
        inner = outer.for_stored_text(query, tree, "")
        inner.functions, inner.aggregates, inner.field_call_names = outer.functions, outer.aggregates, outer.names
        return inner, settle(inner, QueryBinder(inner).bind(tree, None))

    def _set_operation(self, node: syntax.SetOperation, parent: Scope | None) -> Plan:
        left, right = self.bind(node.left, parent), self.bind(node.right, parent)
        columns_left, columns_right = output_columns(left), output_columns(right)
        if len(columns_left) != len(columns_right):
            raise self.context.error(
                node.right, f"each {node.op} query must have the same number of columns", sqlstate.SYNTAX_ERROR
            )
        columns = []
        for at, (a, b) in enumerate(zip(columns_left, columns_right, strict=True)):
            stand_ins = [Const(c.type, c.nullable, None) for c in (a, b)]
            if selects_label(self.context, left, at, b.type) or selects_label(self.context, right, at, a.type):
                stand_ins = [Const(c.type or TEXT, c.nullable, None) for c in (a, b)]
            _, target = unify_alternatives(self.context, node, stand_ins, node.op)
            domain = a.domain if a.domain == b.domain else None
            columns.append(OutputColumn(a.name, target, a.nullable or b.nullable, domain=domain))
        types = [c.type for c in columns]
        operators.check_keys(self.context, node, () if node.op == "UNION" and node.is_all else types)
        left, right = convert_outputs(self.context, left, types), convert_outputs(self.context, right, types)
        return SetOperation(node.op, node.is_all, left, right, tuple(columns))

    def _values(self, node: syntax.Values, parent: Scope | None) -> Plan:
        listed = literal_lists.find(self.context, "rows", node.rows)
        binder = self.expressions(Scope(self.context, parent), "VALUES")
        rows = [[expr for field in row.fields for expr in expanded(binder, field)] for row in node.rows]
        width = len(rows[0])
        if any(len(row) != width for row in rows):
            raise self.context.error(node, "VALUES lists must all be the same length", sqlstate.SYNTAX_ERROR)
        columns = []
        for i in range(width):
            unified, target = unify_alternatives(self.context, node, [row[i] for row in rows], "VALUES")
            for row, expr in zip(rows, unified, strict=True):
                row[i] = expr
            fields = (row.fields[i] if len(row.fields) == width else None for row in node.rows)
            domain = common_domain(binder, fields) if self.context.dictionary.types else None
            columns.append(OutputColumn(f"column{i + 1}", target, any(row[i].nullable for row in rows), domain=domain))
        if listed is None or not (
            all(c.type for c in columns) or literal_lists.may_be_text(self.context, listed, node)
        ):
            return Values(tuple(tuple(row) for row in rows), tuple(columns))
        rows = [[operators.typed(self.context, node, e) for e in r] for r in rows]
        columns = [replace(c, type=c.type or TEXT) for c in columns]
        return literal_lists.rows(self.context, listed, rows, tuple(columns), range(width))


def row_binder(context: StatementContext, clause: str, *rows: Source) -> ExpressionBinder:
    """A binder for expressions outside a query, which see only these rows."""
    return QueryBinder(context).expressions(Scope.of(context, *rows), clause)


def _selected(node: syntax.Values) -> syntax.Select:
    """``VALUES ... ORDER BY ...`` as ``SELECT * FROM (VALUES ...) ORDER BY ...``."""
    at = node.start
    rows = syntax.DerivedTable(at, syntax.Alias(at, "*VALUES*", (), at), syntax.Values(at, rows=node.rows), False)
    star = syntax.Target(at, syntax.Star(at, (), at), None, at, at)
    return syntax.Select(at, None, node.order, node.limit, node.offset, node.with_ties, targets=[star], from_=[rows])
