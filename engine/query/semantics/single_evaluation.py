"""Ensures that an operand that is used several times is evaluated once.

``NULLIF(x, y)`` and ``CASE x WHEN ...`` expand to forms that repeat x. A small x is repeated, because those forms
optimize best. Repeating a large or nested x would double the code at each level, and repeating a volatile x would give
wrong results. In those cases the expression becomes a `Fold` of one step.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final

from exdbsql.engine.query.ir.expressions import (
    Accumulator,
    Call,
    Exists,
    Expr,
    Fold,
    InSubquery,
    Quantified,
    RowSubquery,
    ScalarSubquery,
)
from exdbsql.engine.query.ir.plan import used_rels, walk
from exdbsql.engine.query.ir.volatility import differs_per_row, gives_the_same
from exdbsql.schema.types.sql_types import TEXT

_SMALL: Final = 16
"""An operand of so many parts at most may be repeated."""
_LARGE: Final = 500
"""Larger operands are never repeated, so that nesting cannot make the code grow exponentially."""
_WITH_PLAN: Final = (ScalarSubquery, RowSubquery, Exists, InSubquery, Quantified)


def evaluated_once(operand: Expr, combined: Callable[[Expr], Expr]) -> Expr:
    """What `combined` makes of an operand that has a type."""
    if may_be_repeated(operand):
        return combined(operand)
    step = combined(Accumulator(operand.type, operand.nullable))
    return Fold(step.type, step.nullable, operand, (step,))


def all_evaluated_once(operands: Sequence[Expr], combined: Callable[[list[Expr]], Expr]) -> Expr:
    """What `combined` makes of several operands; those that may not be repeated are put into one value that is."""
    kept = [operand for operand in operands if not may_be_repeated(operand)]
    if not kept:
        return combined(list(operands))
    row = Call(TEXT, False, "row", f"({''.join(f'{{{i}}}, ' for i in range(len(kept)))})", tuple(kept), strict=False)
    whole = Accumulator(TEXT, False)
    taken = (Call(o.type, o.nullable, "row", f"{{0}}[{i}]", (whole,), strict=False) for i, o in enumerate(kept))
    step = combined([operand if may_be_repeated(operand) else next(taken) for operand in operands])
    return Fold(step.type, step.nullable, row, (step,))


def must_be_repeated(*operands: Expr) -> bool:
    """Whether BETWEEN or IN must compute its operands for each comparison. PostgreSQL does, and volatile calls show it."""
    return differs_per_row(operands) and next(islice(walk(operands), _LARGE, None), None) is None


def may_be_repeated(operand: Expr) -> bool:
    """Whether an operand is small and gives the same each time; a subquery without outer references is computed once anyhow."""
    parts = list(islice(walk(operand), _SMALL + 1))
    if len(parts) > _SMALL or any(isinstance(part, Fold) for part in parts):
        return False
    return gives_the_same(operand) and not any(used_rels(p.plan) for p in parts if isinstance(p, _WITH_PLAN))
