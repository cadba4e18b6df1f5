"""Reasons about the rows of NULLs that an outer join adds where it finds no match.

An expression is *strict* in some relations if it is NULL whenever all their columns are. A condition *rejects* such a
row if it is then NULL or false.
"""

from __future__ import annotations

from collections.abc import Set as AbstractSet
from dataclasses import replace

from exdbsql.engine.query.ir.expressions import (
    Call,
    Case,
    Coalesce,
    Column,
    Compare,
    Const,
    Expr,
    HasMatch,
    InArray,
    InList,
    InSubquery,
    IsNull,
    IsTruth,
    Logical,
    Not,
    Param,
    Quantified,
    null,
)
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, Scan, provided_rels, used_rels, walk
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.base.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN


@recursive
def rejects_nulls(condition: Expr, rels: AbstractSet[int]) -> bool:
    """Whether a condition cannot be true if all columns of `rels` are NULL."""
    match condition:
        case Logical(op=op, args=args):
            return (any if op == "and" else all)(rejects_nulls(arg, rels) for arg in args)
        case Not(arg=Logical(op=op, args=args)):
            return (all if op == "and" else any)(rejects_nulls(replace(condition, arg=arg), rels) for arg in args)
        case IsTruth(value=True, negated=False, arg=arg) | Not(arg=Not(arg=arg)):
            return rejects_nulls(arg, rels)
        case IsNull(negated=True, arg=arg) | Not(arg=IsNull(negated=False, arg=arg)) | IsTruth(negated=False, arg=arg):
            return _is_strict(arg, rels)
        case InArray(arg=arg) | Quantified(every=False, arg=arg):  # They are false, not NULL, for an empty set.
            return _is_strict(arg, rels)
        case InSubquery(args=args) | HasMatch(args=args) | Call(name="== ANY", args=args):
            return any(_is_strict(arg, rels) for arg in args)
    return _is_strict(condition, rels)


@recursive
def _is_strict(expr: Expr, rels: AbstractSet[int]) -> bool:
    match expr:
        case Column():
            return expr.rel in rels
        case Call(strict=True):
            return any(_is_strict(arg, rels) for arg in expr.args)
        case Compare():
            return _is_strict(expr.left, rels) or _is_strict(expr.right, rels)
        case Not() | InList():
            return _is_strict(expr.arg, rels)
        case Coalesce() | Logical():
            return all(_is_strict(arg, rels) for arg in expr.args)
        case Case(default=Const(value=None)):
            return all(rejects_nulls(test, rels) or _is_strict(result, rels) for test, result in expr.whens)
    return False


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
