"""Decides whether a condition on grouping keys may be tested before the rows are grouped.

It must keep or discard each group as a whole. That applies to GROUP BY, window partitions, DISTINCT and set operations.
Some values are equal but distinguishable: 1.0 and 1.00, 0 and -0, '1 day' and '24 hours', or two spellings of a citext.
A condition may compare such a key, but must not pass it to a function or a cast.
"""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Compare,
    Expr,
    InArray,
    InList,
    InSubquery,
    IsDistinct,
    IsNull,
    null,
)
from exdbsql.engine.query.ir.plan import Plan, rewrite, used_rels, walk
from exdbsql.engine.query.ir.volatility import may_move, rejects_values
from exdbsql.schema.types.sql_types import SqlType

_IDENTICAL_IF_EQUAL: Final = frozenset(
    (
        *("boolean", "smallint", "integer", "bigint", "oid", "text", "character varying", "name", "bytea", "uuid"),
        *("date", "time without time zone", "timestamp without time zone", "timestamp with time zone"),
    )
)


def is_identical_if_equal(kind: SqlType | None) -> bool:
    """Whether nothing can tell two equal values of a type apart."""
    return kind is not None and (kind.name in _IDENTICAL_IF_EQUAL or kind.is_enum)


def may_fail_by_row(condition: Expr, rels: AbstractSet[int]) -> bool:
    """Whether a condition divides by, parses or calls a routine on values of `rels`. Others may have to run first."""
    return any(type(part) is Call and rejects_values(part) and used_rels(part) & rels for part in walk(condition))


def selects_whole_groups(condition: Expr, rels: AbstractSet[int], key_type: Callable[[Expr], SqlType | None]) -> bool:
    """Whether a condition over `rels` may run before grouping. `key_type` gives None for all but the keys."""

    def operand(expr: Expr) -> Expr:
        return null() if key_type(expr) else rewrite(expr, without_keys)

    def without_keys(expr: Expr) -> Expr | None:
        match expr:
            case _ if is_identical_if_equal(key_type(expr)):
                return null()
            case Compare() | IsDistinct():
                return replace(expr, left=operand(expr.left), right=operand(expr.right))
            case IsNull() | InList() | InArray() if key_type(expr.arg):
                return replace(expr, arg=null())
            case InSubquery():
                return replace(expr, args=tuple(map(operand, expr.args)))
        return None

    if used_rels(rewrite(condition, without_keys)) & rels or may_fail_by_row(condition, rels):
        return False
    has_correlated_subquery = any(isinstance(part, Plan) and used_rels(part) & rels for part in walk(condition))
    return may_move(condition) and not has_correlated_subquery
