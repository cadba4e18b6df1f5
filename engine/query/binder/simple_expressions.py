"""Binds an expression of a routine that needs no statement, so that its code can be part of the routine's function."""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.functions.user_functions import UserFunctions
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import OneRow, Plan, Project, rewrite, walk
from exdbsql.engine.query.ir.volatility import require_isolated, volatile_functions
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.semantics.collation_keys import collate_statement
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.outputs import settle
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.txn.routine_host import Variable, Variables
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.tree import walk as syntax_nodes
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType


class SimpleExpression(NamedTuple):
    """A typed expression, in which ``Param(slot=i)`` is ``uses[i]``. `context` has the privileges that it needs."""

    expr: Expr
    uses: tuple[Variable, ...]
    context: StatementContext
    domain: Domain | None


def bind_expression(
    sql: str, variables: Variables, names: Names, functions: UserFunctions | None = None, target: SqlType | None = None
) -> SimpleExpression | None:
    """Bind ``SELECT expression``. The result is None if it has other clauses, a subquery, an aggregate or a set.

    An untyped literal gets the type `target`, or else text. Nothing else is converted.
    """

    def bind() -> SimpleExpression | None:
        parsed = parse_statement(sql, in_routine=True)
        tree = parsed.tree
        if not isinstance(tree, syntax.Select) or tree.from_:
            return None
        if sum(isinstance(node, (syntax.Query, syntax.Change)) for node in syntax_nodes(tree)) > 1:
            return None
        uses = VariableUses(variables, results=() if target is None else (target,), is_expression=True)
        context = StatementContext.in_routine(parsed, names, uses)
        if functions is not None:
            context.functions, context.aggregates = functions.functions, functions.aggregates
        plan = collate_statement(context, settle(context, QueryBinder(context).bind(tree, None), uses.results))
        if not (isinstance(plan, Project) and isinstance(plan.child, OneRow) and len(plan.exprs) == 1):
            return None
        if any(isinstance(part, Plan) for part in walk(plan.exprs)):
            return None
        if context.is_isolated:
            require_isolated(plan)
        expr = rewrite(plan.exprs[0], _after_queued_locks)
        return SimpleExpression(expr, tuple(uses.uses), context, plan.columns[0].domain)

    return deeply(bind)


def _after_queued_locks(expr: Expr) -> Expr | None:
    """Make a volatile call wait for the locks of the routine's earlier statements, as a new statement would."""
    if not (
        isinstance(expr, Call) and expr.volatility == "volatile" and expr.routine is None and volatile_functions(expr)
    ):
        return None
    template = f"(txn.takes_locks and txn.locker.before_volatile() or ({expr.template}))"
    return replace(expr, template=template, args=rewrite(expr.args, _after_queued_locks))
