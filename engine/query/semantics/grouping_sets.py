"""Expands GROUPING SETS, ROLLUP and CUBE to sets of keys (PostgreSQL's manual, section 7.2.4)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import combinations
from itertools import product as cartesian
from math import prod
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import Call, Case, Compare, Expr, InList, Logical, Not
from exdbsql.engine.query.ir.plan import CHILD_FIELDS
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.threads.recursion import recursive

MAX_SETS: Final = 4096
Places = tuple[int, ...]


def is_grouping_set(item: syntax.Expression) -> bool:
    """Whether an item of GROUP BY asks for several groupings, or for none."""
    return isinstance(item, syntax.GroupingSet) or (isinstance(item, syntax.Row) and not item.fields)


@lazy_dataclass()
class SetsOfKeys:
    """Expands the items of a GROUP BY to sets of key positions. `place` binds a key and returns its position."""

    context: StatementContext
    place: Callable[[syntax.Expression], int]

    def product(self, items: Sequence[syntax.Expression]) -> list[Places]:
        """The cross product of the grouping sets of all items."""
        if prod(map(self._count, items)) > MAX_SETS:
            message = f"too many grouping sets present (maximum {MAX_SETS})"
            raise self.context.error(items[0], message, sqlstate.STATEMENT_TOO_COMPLEX)
        return [_joined(choice) for choice in cartesian(*map(self._sets, items))]

    @recursive
    def _count(self, item: syntax.Expression) -> int:
        if not isinstance(item, syntax.GroupingSet):
            return 1
        if item.kind == "sets":
            return sum(map(self._count, item.items))
        if item.kind == "rollup":
            return len(item.items) + 1
        if len(item.items) > 12:
            raise self.context.error(item, "CUBE is limited to 12 elements", sqlstate.STATEMENT_TOO_COMPLEX)
        return 1 << len(item.items)

    @recursive
    def _sets(self, item: syntax.Expression) -> list[Places]:
        if not isinstance(item, syntax.GroupingSet):
            return [self._composite(item)]
        if item.kind == "sets":
            return [places for inner in item.items for places in self._sets(inner)]
        parts = [self._composite(e) for e in item.items]
        if item.kind == "rollup":
            return [_joined(parts[:n]) for n in range(len(parts), -1, -1)]
        return [_joined(c) for n in range(len(parts), -1, -1) for c in combinations(parts, n)]

    @recursive
    def _composite(self, item: syntax.Expression) -> Places:
        if isinstance(item, syntax.Row) and not item.is_explicit:
            return _joined([self._composite(e) for e in item.fields])
        return (self.place(item),)


def _joined(parts: Sequence[Places]) -> Places:
    return tuple(dict.fromkeys(place for part in yielding(parts) for place in part))


def with_nulls(value: Any) -> Any:
    """An expression over keys that may be NULL now, though they could not when it was bound."""
    if isinstance(value, tuple):
        return tuple(map(with_nulls, value))
    names = CHILD_FIELDS.get(type(value))
    if not names:
        return value
    changes = {name: with_nulls(getattr(value, name)) for name in names}
    made = replace(value, **changes)
    if isinstance(made, (Compare, Logical, Not, InList, Case)) or (isinstance(made, Call) and made.strict):
        below = [part for change in changes.values() for part in _exprs(change)]
        if any(part.nullable for part in below):
            return replace(made, nullable=True)
    return made


def _exprs(value: Any) -> list[Expr]:
    if isinstance(value, tuple):
        return [part for item in value for part in _exprs(item)]
    return [value] if isinstance(value, Expr) else []
