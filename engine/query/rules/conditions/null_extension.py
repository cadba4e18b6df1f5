"""Restates expressions for the rows of NULLs that an outer join adds where it finds no match."""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import (
    Call,
    Case,
    Column,
    Const,
    Expr,
    IsNull,
    Param,
    null,
)
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, Scan, provided_rels, used_rels, walk
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN


def null_extended(expr: Expr, stream: Plan, statistics: Statistics) -> Expr | None:
    """An expression over a stream, restated to be NULL for a null-extended row of that stream.

    An expression that is not strict is guarded by a test of a NOT NULL column. The result is None if there is none.
    """
    is_strict = all(type(part) in (Column, Const, Param) or (type(part) is Call and part.strict) for part in walk(expr))
    if is_strict and (used := used_rels(expr)) and used <= provided_rels(stream):
        return _nullable(expr)
    marker = _not_null_column(stream, statistics)
    return marker and Case(expr.type, True, ((IsNull(BOOLEAN, False, marker, True), expr),), null(expr.type))


@recursive
def _nullable(expr: Expr) -> Expr:
    if isinstance(expr, Call) and used_rels(expr):
        return replace(expr, nullable=True, args=tuple(map(_nullable, expr.args)))
    return replace(expr, nullable=True) if isinstance(expr, Column) else expr


@recursive
def _not_null_column(stream: Plan, statistics: Statistics) -> Column | None:
    match stream:
        case Scan():
            source = table_source(statistics.table(stream.table), stream.alias, stream.rel)
            if not all(source.nullable):
                at = source.nullable.index(False)
                return Column(source.types[at], True, stream.rel, at, source.names[at])
        case Filter(child=preserved) | Join(kind="left", left=preserved):
            return _not_null_column(preserved, statistics)
        case Join(kind="inner"):
            return _not_null_column(stream.left, statistics) or _not_null_column(stream.right, statistics)
    return None
