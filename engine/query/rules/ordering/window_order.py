"""Determines the input orders in which window functions can be computed on demand.

A function is computed for a prefix of its input. The prefix may end after any partition. It may also end after any peer
group if the function reads a known number of later rows at most.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.ir.expressions import Column, Const, Expr
from exdbsql.engine.query.ir.plan import SortKey, Window, WindowCall, used_rels
from exdbsql.engine.query.rules.ordering.sort_keys import Equalities, is_among, without_relabeling
from exdbsql.schema.types.sql_types import BIGINT

_RANKS: Final = ("row_number", "rank", "dense_rank")


def lookahead(call: WindowCall) -> tuple[Expr, ...] | None:
    """Offsets that bound how many rows after the current peer group a function reads. None if nothing does."""
    frame = call.spec.frame
    if call.aggregate is None and call.name not in ("first_value", "last_value", "nth_value"):
        if call.name in ("lag", "lead") and not used_rels(call.args[1:2]):
            return call.args[1:2] or (Const(BIGINT, False, 1),)
        return () if call.name in _RANKS else None
    if frame is None or frame.end.kind == "current" or frame.end.before:
        return ()
    return (frame.end.offset,) if frame.mode == "rows" and frame.end.offset is not None else None


def rising_rank(window: Window, expr: Expr) -> WindowCall | None:
    """The function that `expr` reads, if it is a rank and its window has one partition."""
    if not isinstance(expr, Column) or expr.rel != window.rel:
        return None
    call = window.calls[expr.index]
    is_rank = call.name in _RANKS and call.aggregate is None
    return call if is_rank and all(map(Equalities(window.child).is_constant, call.spec.partition)) else None


def own_order(call: WindowCall) -> tuple[SortKey, ...]:
    """The PARTITION BY and ORDER BY of a function, as sort keys."""
    return *(SortKey(expr, False, False) for expr in call.spec.partition), *call.spec.order


def usable_width(call: WindowCall, keys: Sequence[SortKey], equal: Equalities) -> int:
    """How many leading keys of an input order may delimit the prefixes for a function. No key may be redundant."""
    own = own_order(call)
    deciding, split = equal.deciding(own), len(call.spec.partition)
    partition = [one for at in deciding if at < split for one in equal.equal_to(own[at].expr)]
    for width, (key, at) in enumerate(zip(keys, deciding, strict=False)):
        expr = without_relabeling(key.expr)
        if at < split:
            fits = is_among(expr, partition)
        else:
            fits = (key.descending, key.nulls_first) == (own[at].descending, own[at].nulls_first)
            fits = fits and is_among(expr, equal.equal_to(own[at].expr)) and lookahead(call) is not None
        if not fits:
            return width
    return min(len(keys), len(deciding))
