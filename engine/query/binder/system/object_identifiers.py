"""Gives stored definitions the names of objects, for values of ``regclass`` and the other OID alias types.

A statement reads and prints such values under the names of its session. The expressions of a table may run without a
session, and the constants of any stored text must not depend on the search path. A temporary table belongs to one
session, so its expressions convert under the names of that session.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from exdbsql.engine.query.binder.system.system_relations import catalog_source
from exdbsql.engine.query.catalog.lookups import Lookups
from exdbsql.engine.query.functions.conversions import NAME_CONVERSION
from exdbsql.engine.query.ir.expressions import Call, Const, Expr
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.lexer.identifiers import split_identifiers
from exdbsql.schema.lexer.stored_names import is_temporary_name
from exdbsql.schema.types.sql_types import REGCLASS, TEXT
from exdbsql.schema.values.object_names import ResolverSource, current, with_names
from exdbsql.schema.versioning.overrides import overridable


def with_definition_names(context: StatementContext, value: Expr) -> Expr:
    """An expression of a stored text, in which the conversions between names and OIDs follow these rules."""
    return rewrite(value, partial(_bound_conversion, context))


def _bound_conversion(context: StatementContext, call: Expr) -> Expr | None:
    if not isinstance(call, Call) or call.name != NAME_CONVERSION:
        return None
    operand, names = with_definition_names(context, call.args[0]), context.catalog_names
    if call.type == REGCLASS and isinstance(operand, Const) and operand.value and not names.path.database:
        first, *rest = split_identifiers(operand.value)
        if not rest and names.is_relation(first):
            operand = Const(TEXT, False, names.qualified(first))
    if not names.path.is_stored:
        return replace(call, args=(operand,))
    own = context.per_dictionary("lookups", lambda known: catalog_source(context).at(known).once(Lookups))
    under = _under_session if is_temporary_name(context.owner) else _under
    functions = tuple((name, under(lambda: own, function)) for name, function in call.names)
    return replace(call, name="cast", args=(operand,), names=functions, volatility=conversion_volatility(operand))


def _under(source: ResolverSource, function: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *arguments: with_names(source, function, *arguments)


def _under_session(fallback: ResolverSource, function: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *arguments: with_names(current.get() or fallback, function, *arguments)


@overridable
def conversion_volatility(operand: Expr) -> str:
    """A rename changes the result of a conversion, so an index or a generated column may convert only constants."""
    return "immutable" if isinstance(operand, Const) else "stable"
