"""Infers the arbiter constraints and indexes of ON CONFLICT.

An index is inferred if it has the listed columns and expressions in any order, and the target's WHERE clause implies
its predicate. A deferrable constraint cannot be an arbiter.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from exdbsql.engine.query.binder.index_matching import BoundIndex, Matcher, bound_index
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.ir.expressions import Column, Expr, conjuncts
from exdbsql.engine.query.semantics.collation_keys import collate_definition
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.padding_keys import padded_definition, unpadded_key
from exdbsql.engine.query.semantics.scope import Scope, Source, table_source
from exdbsql.schema import sqlstate
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.table import IndexDef, Table, UniqueKey
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.values import date_style


def arbiters(context: StatementContext, node: syntax.OnConflict, table: Table, target: Source) -> tuple[UniqueKey, ...]:
    """The keys that a conflict target names or matches; none where there is no target.

    Raises:
        ProgrammingError: 42704, there is no such constraint; 42P10, nothing matches; 55000, the constraint is deferrable.
    """
    if context.name_log is not None or (context.only_checks and node.constraint is None):
        return _inferred(context, node, table, target)
    if node.constraint is not None:
        found: tuple[UniqueKey, ...] = (_named(context, node, table),)
    else:
        found = _inferred(context, node, table, target) if node.elements else ()
    concerned = found if node.constraint is not None or node.elements else _constraints(context, table)
    if any(key.deferrable for key in concerned):
        message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters"
        raise context.error(node, message, sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE)
    if node.assignments and any(key.name in context.dictionary.exclusions_of(table.name) for key in found):
        message = "ON CONFLICT DO UPDATE not supported with exclusion constraints"
        raise context.error(node, message, sqlstate.WRONG_OBJECT_TYPE)
    if node.elements and not found:
        raise context.error(
            node,
            "there is no unique or exclusion constraint matching the ON CONFLICT specification",
            sqlstate.INVALID_COLUMN_REFERENCE,
        )
    return found


def _constraints(context: StatementContext, table: Table) -> tuple[UniqueKey, ...]:
    """The unique keys and the EXCLUDE constraints."""
    return (*table.unique_keys, *(index.as_key() for index in context.dictionary.exclusions_of(table.name).values()))


def _named(context: StatementContext, node: syntax.OnConflict, table: Table) -> UniqueKey:
    name = node.constraint
    found = next((key for key in _constraints(context, table) if bare_name(key.name) == name), None)
    if found is None:
        message = f'constraint "{name}" for table "{table.name}" does not exist'
        raise context.error(node, message, sqlstate.UNDEFINED_OBJECT)
    return found


def _inferred(
    context: StatementContext, node: syntax.OnConflict, table: Table, source: Source
) -> tuple[UniqueKey, ...]:
    scope = Scope.of(context, source)
    if source.table and source.alias != bare_name(table.name):  # Unlike in PostgreSQL, the table's name stays valid.
        scope.sources.append(table_source(table, bare_name(table.name), source.rel))
        scope.sources[-1].on_read = source.on_read
    binder = QueryBinder(context).expressions(scope, "ON CONFLICT")
    for element in node.elements:
        if element.operator_class is not None:
            raise context.unsupported(element, "an operator class in ON CONFLICT")
    bound = [_as_in_an_index(context, source, binder.bind, element.value) for element in node.elements]
    where = None if node.index_where is None else _as_in_an_index(context, source, binder.condition, node.index_where)
    if context.only_checks:
        return ()
    conditions = () if where is None else tuple(conjuncts(where))
    columns = {expr.index for expr in bound if isinstance(expr, Column)}
    expressions = [unpadded_key(expr) for expr in bound if not isinstance(expr, Column)]
    found = []
    if not expressions:
        found += [key for key in table.unique_keys if set(table.column_positions(key.columns)) == columns]
    for index in (one for one in context.dictionary.indexes_of(table.name) if one.unique):
        # The target only names an index, so it matches in every zone and DateStyle.
        parts = date_style.DEFAULT.run(bound_index, table, index, context.dictionary)
        matcher = Matcher(context, source.rel)
        own = {table.column_index(part.name) for part in index.columns if part.expression is None}
        matched = own == columns and _has_expressions(matcher, index, parts, expressions)
        matched = matched and all(matcher.implies(conditions, wanted, parts.contexts[-1]) for wanted in parts.where)
        matcher.pin(matched=matched)
        if matched:
            found.append(index.as_key())
    return tuple(found)


def _as_in_an_index(
    context: StatementContext, source: Source, bind: Callable[[syntax.Expression], Expr], node: syntax.Expression
) -> Expr:
    context.mixes_padding = False  # An index binds each expression in a context of its own.
    context.owner = source.table.name if source.table else ""
    try:
        expr = bind(node)
    finally:
        context.owner = ""
    if isinstance(expr, Column):
        return expr
    expr = collate_definition(context, expr, source.table, source.rel, is_key=True)
    return padded_definition(context, expr, is_key=True)


def _has_expressions(matcher: Matcher, index: IndexDef, bound: BoundIndex, expressions: Sequence[Expr]) -> bool:
    """Whether the key of an index has exactly these expressions, in any order."""
    parts = [
        (unpadded_key(expr), context)
        for part, expr, context in zip(index.columns, bound.parts, bound.contexts[:-1], strict=True)
        if expr is not None and part.expression is not None
    ]
    if not all(any(matcher.same(mine, part, context) for part, context in parts) for mine in expressions):
        return False
    return all(any(matcher.same(mine, part, context) for mine in expressions) for part, context in parts)
