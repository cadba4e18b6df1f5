"""Describes the order that the reader of a plan node asks for, and the sort keys that conditions make redundant."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Expr, IsNull, Not
from exdbsql.engine.query.ir.plan import (
    OrderColumn,
    Plan,
    SortKey,
    provided_rels,
    used_rels,
)
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.rules.conditions.guarantees import guaranteed
from exdbsql.engine.query.rules.conditions.implied_conditions import compare_alike


class Demand(NamedTuple):
    """What the reader of a node needs.

    Attributes:
        wanted: `rows`, or a function that asks for it. Each execution repeats a question, so it is put off until needed.
        is_grouped: it also reads all rows that tie with the last one, and does more work per row than a top-N sort.
    """

    wanted: float | Callable[[], float | None] | None
    is_grouped: bool = False

    @property
    def rows(self) -> float | None:
        """How many rows it probably reads, or None for all."""
        return self.wanted() if callable(self.wanted) else self.wanted


class Presorted(NamedTuple):
    """A plan whose rows are ordered by the first `width` of the requested keys."""

    plan: Plan
    width: int


class Equalities:
    """The expressions that are equal to each other, or constant, in all rows of one run of a stream."""

    def __init__(self, stream: Plan) -> None:
        self._rels = provided_rels(stream)
        self._constants: list[Expr] = []
        self._pairs: list[tuple[Expr, Expr]] = []
        for condition in guaranteed(stream):
            match condition:
                case Compare(op="==", left=left, right=right) if _sort_alike(left, right):
                    left, right = without_relabeling(left), without_relabeling(right)
                    self._pairs += (left, right), (right, left)
                case IsNull(arg=arg, negated=False) | Not(arg=Column() as arg) | (Column() as arg):
                    self._constants.append(arg)

    def equal_to(self, expr: Expr) -> list[Expr]:
        """An expression, followed by those that equal it."""
        found = [without_relabeling(expr)]
        for one in found:
            found.extend(b for a, b in self._pairs if is_among(a, (one,)) and not is_among(b, found))
        return found

    def is_constant(self, expr: Expr) -> bool:
        """Whether an expression has one value."""
        return any(
            (is_among(one, self._constants) or self._rels.isdisjoint(used_rels(one))) and not has_effects(one)
            for one in self.equal_to(expr)
        )

    def deciding(self, keys: Sequence[SortKey]) -> list[int]:
        """The positions of the sort keys that are neither constant nor equal to an earlier key."""
        positions, seen = [], list[Expr]()
        for at, key in enumerate(keys):
            if not is_among(without_relabeling(key.expr), seen) and not self.is_constant(key.expr):
                positions.append(at)
                seen += self.equal_to(key.expr)
        return positions


def _sort_alike(left: Expr, right: Expr) -> bool:
    a, b = left.type, right.type
    return a is not None and b is not None and compare_alike(a, b) and not has_effects((left, right))


def without_relabeling(expr: Expr) -> Expr:
    """An expression without the casts that change only its type, such as that from integer to bigint."""
    while isinstance(expr, Call) and expr.template == "{0}" and not expr.checked and _sort_alike(expr, expr.args[0]):
        expr = expr.args[0]
    return expr


def is_among(expr: Expr, others: Sequence[Expr]) -> bool:
    """Like ``in``, but ignores the names and nullability of columns."""
    if isinstance(expr, Column):
        return any(isinstance(one, Column) and (one.rel, one.index) == (expr.rel, expr.index) for one in others)
    return expr in others


def leading_columns(keys: Sequence[SortKey], rel: int, width: int) -> tuple[OrderColumn, ...]:
    """The leading sort keys that are among the first `width` columns of a relation."""
    found = []
    for key in keys:
        column = key.expr
        if not (isinstance(column, Column) and column.rel == rel and column.index < width):
            break
        found.append(OrderColumn(column.index, key.descending, key.nulls_first, column.nullable))
    return tuple(found)


def keys_over(columns: Sequence[OrderColumn], exprs: Sequence[Expr]) -> tuple[SortKey, ...]:
    """Sort columns in terms of the expressions that compute them."""
    return tuple(SortKey(exprs[one.index], one.descending, one.nulls_first) for one in columns)
