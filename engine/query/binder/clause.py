"""The two interfaces through which binding recurses: into an operand, and into a subquery."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Protocol

from exdbsql.engine.query.functions.registry import Types
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.ir.expressions import Call, Const, Expr
from exdbsql.engine.query.ir.plan import AggregateCall, Plan, output_columns
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.grouping import Grouping
from exdbsql.engine.query.semantics.overloads import Match
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.query.semantics.set_returning import Columns, SetCalls
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import TEXT, SqlType


class SubqueryBinder(Protocol):
    """The interface for binding a subquery in an expression."""

    def bind(self, node: syntax.Query, parent: Scope | None) -> Plan:
        """The plan of a query that sees `parent`."""


@lazy_dataclass()
class ExpressionBinder(ABC):
    """Binds the expressions of one clause. :mod:`.expressions` implements it.

    `grouping`, `sets` and `add_window` are set if the clause allows aggregates, sets or window functions.
    """

    context: StatementContext
    scope: Scope
    queries: SubqueryBinder
    clause: str
    grouping: Grouping | None = None
    sets: SetCalls | None = None
    add_window: Callable[[ExpressionBinder, syntax.Call, Match | None], Expr] | None = None

    @abstractmethod
    def bind(self, node: syntax.Expression) -> Expr:
        """The typed expression for a node."""

    @abstractmethod
    def overloads(self, node: syntax.Expression, name: str, types: Types = ()) -> Sequence[Function]:
        """The overloads of a function, including user-defined ones, for arguments of these types."""

    @abstractmethod
    def call(self, node: syntax.Expression, name: str, args: list[Expr]) -> Expr:
        """A call of a scalar function from the table."""

    @abstractmethod
    def common_domain(self, nodes: Sequence[syntax.Expression]) -> SqlType | None:
        """The domain that all of some bound expressions have."""

    @abstractmethod
    def with_checked_fields(self, value: Expr) -> Expr:
        """A value that fails if the domain of one of its fields does not allow it."""

    def for_clause(
        self, clause: str, grouping: Grouping | None = None, sets: SetCalls | None = None
    ) -> ExpressionBinder:
        """A binder for another clause over the same scope."""
        return type(self)(self.context, self.scope, self.queries, clause, grouping, sets)

    def condition(self, node: syntax.Expression) -> Expr:
        """A boolean expression."""
        return operators.boolean(self.context, node, self.bind(node), self.clause)

    def typed(self, node: syntax.Expression, default: SqlType = TEXT) -> Expr:
        """An expression that has the type `default` if it has none of its own."""
        expr = self.bind(node)
        return operators.typed(self.context, node, expr, default)

    def query(self, node: syntax.Query) -> Plan:
        """The plan of a subquery of this clause."""
        scope, outer = self.scope, self.scope.add_aggregate
        scope.add_aggregate = self.add_aggregate
        try:
            return self.queries.bind(node, scope)
        finally:
            scope.add_aggregate = outer

    def one_column(self, plan: Plan, node: syntax.Node) -> Expr:
        """A placeholder expression with the type of a subquery's only column."""
        columns = output_columns(plan)
        if len(columns) != 1:
            raise self.context.error(node, "subquery must return only one column", sqlstate.SYNTAX_ERROR)
        return Const(columns[0].type or TEXT, True, None)

    def set_value(self, node: syntax.Expression, made: Call, columns: Columns) -> Expr:
        """The value of a call that returns a list of rows."""
        if self.sets is None:
            raise self.context.error(
                node,
                f"set-returning functions are not allowed in {self.clause}",
                sqlstate.FEATURE_NOT_SUPPORTED,
                "move it into FROM",
            )
        return self.sets.add(node, made, columns)

    def add_aggregate(self, node: syntax.Call, call: AggregateCall) -> Expr:
        """The value of an aggregate over the rows of this clause's query."""
        if self.grouping is None:
            raise self.misplaced_aggregate(node)
        return self.grouping.add(node, call)

    def misplaced_aggregate(self, node: syntax.Call) -> DatabaseError:
        return self.context.error(
            node, f"aggregate functions are not allowed in {self.clause}", sqlstate.GROUPING_ERROR
        )
