"""Binds ``<=>``, which is an extension's distance operator, or else IS NOT DISTINCT FROM with the precedence of ``=``."""

from copy import copy
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics import extension_operators, operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.syntax import nodes as syntax

_SYMBOL: Final = "<=>"


def distance(context: StatementContext, node: syntax.Node, left: Expr, right: Expr) -> Expr | None:
    """The call of an extension's operator, if the operands have one."""
    found = extension_operators.overload(_SYMBOL, (left.type, right.type))
    if found is None:
        return None
    context.made[_SYMBOL] = _count(context) + 1
    return operators.call_of(context, node, found, (left, right))


def _count(context: StatementContext) -> int:
    """How many distances the statement has bound."""
    return int(context.made.get(_SYMBOL, 0))


def either_grouping(binder: ExpressionBinder, node: syntax.TwoGroupings) -> Expr:
    """The tight grouping if it has a distance, and else the loose one."""
    context = binder.context
    if REGISTRY.operators_for(_SYMBOL, (), context.names.extensions):
        before, slots = _count(context), list(map(copy, context.slots))
        try:
            bound = binder.bind(node.tight)
            if _count(context) > before:
                return bound
        except DatabaseError:
            if _count(context) > before:
                raise
        context.slots[: len(slots)] = slots
    return binder.bind(node.loose)
