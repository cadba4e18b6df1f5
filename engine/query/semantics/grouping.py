"""Collects the aggregates and GROUP BY keys of a SELECT and rejects ungrouped columns.

Each aggregate in the select list, HAVING or ORDER BY becomes a column of a new relation. So does each expression that
equals a key. A remaining input column is an error, unless the keys include its table's primary key. In that case the
column is functionally dependent and becomes another key.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import field
from typing import TypeGuard

from exdbsql.engine.query.ir.expressions import Call, Column, Expr
from exdbsql.engine.query.ir.plan import AggregateCall, rewrite, used_rels
from exdbsql.engine.query.ir.volatility import differs_per_call
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.grouping_sets import with_nulls
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema import sqlstate
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import leftmost
from exdbsql.schema.types.sql_types import INTEGER

MASK_PLACE = 2_000_000  # the mask of grouping sets comes behind the calls
_KEY_PLACE = 1_000_000  # calls are numbered from here until the count of keys is known


@lazy_dataclass()
class Grouping:
    """Keys and aggregates of one SELECT; `rel` is the relation of the groups.

    Attributes:
        partial_keys: the positions of the keys that are missing from a grouping set other than the empty one.
        in_sort_keys: ORDER BY or DISTINCT ON is being bound. Elsewhere, equal volatile aggregates stay separate.
    """

    context: StatementContext
    scope: Scope
    rel: int
    keys: list[Expr] = field(default_factory=list)
    calls: list[AggregateCall] = field(default_factory=list)
    mask_used: bool = False
    nullable_keys: bool = False
    partial_keys: Collection[int] = ()
    in_sort_keys: bool = False
    _places: dict[AggregateCall, int] = field(default_factory=dict, init=False)

    def add(self, node: syntax.Call, call: AggregateCall) -> Expr:
        """The column for one aggregate call."""
        if self.rel in used_rels(call):
            raise self.context.error(node, "aggregate function calls cannot be nested", sqlstate.GROUPING_ERROR)
        at = self._places.setdefault(call, len(self.calls))
        if at == len(self.calls) or (not self.in_sort_keys and differs_per_call(call)):
            at = len(self.calls)
            self.calls.append(call)
        nullable = call.name not in ("count", "regr_count")
        return Column(call.type, nullable, self.rel, _KEY_PLACE + at, call.name)

    def grouping_mask(self, args: list[Expr]) -> Expr:
        """Bind ``GROUPING(a, b)``: a bit mask of the ungrouped keys. The last argument is the lowest bit."""
        self.mask_used = True
        return Call(INTEGER, False, "grouping", "0", tuple(args), strict=False)

    @staticmethod
    def is_mask(part: object) -> TypeGuard[Call]:
        """Whether a part of an expression is what `grouping_mask` returns."""
        return isinstance(part, Call) and part.name == "grouping" and part.template == "0"

    def key_column(self, place: int) -> Column:
        """A key as a column of the groups."""
        key = self.keys[place]
        name = key.name if isinstance(key, Column) else "key"
        return Column(key.type, key.nullable or self.nullable_keys, self.rel, place, name)

    def over_groups[T](self, node: syntax.Node | None, expr: T) -> T:
        """`expr` in terms of keys and aggregates."""
        rels = self.scope.rels()
        places = {key: i for i, key in reversed(list(enumerate(self.keys)))}

        def change(part: Expr) -> Expr | None:
            if self.is_mask(part):
                return self._masked(node, part, places)
            place = places.get(part)
            if place is not None:
                return self.key_column(place)
            if isinstance(part, Column) and part.rel in rels:
                return self._dependent(node, part)
            return None

        changed: T = rewrite(expr, change)
        return with_nulls(changed) if self.nullable_keys else changed

    def _masked(self, node: syntax.Node | None, part: Call, places: dict[Expr, int]) -> Expr:
        if any(arg not in places for arg in part.args):
            raise self.context.error(
                node,
                "arguments to GROUPING must be grouping expressions of the associated query level",
                sqlstate.GROUPING_ERROR,
            )
        mask = Column(INTEGER, False, self.rel, MASK_PLACE, "grouping")
        count = len(part.args)
        bits = " + ".join(f"({{0}} >> {places[arg]} & 1) * {1 << (count - 1 - i)}" for i, arg in enumerate(part.args))
        return Call(INTEGER, False, "grouping", f"({bits})", (mask,), strict=False)

    def _dependent(self, node: syntax.Node | None, column: Column) -> Expr:
        source = next(s for s in self.scope.relations if s.rel == column.rel)
        grouped = {
            (k.rel, k.index) for i, k in enumerate(self.keys) if isinstance(k, Column) and i not in self.partial_keys
        }
        if source.table is not None and (key := source.table.declared_primary_key) and not key.deferrable:
            positions = source.table.column_positions(key.columns)
            if all((source.rel, p) in grouped for p in positions):
                if self.context.name_log is not None:
                    self.context.name_log.keys.add(key.name)
                self.keys.append(column)
                return Column(column.type, column.nullable, self.rel, len(self.keys) - 1, column.name)
        raise self.context.error(
            node and syntax.Node(leftmost(node)),
            f'column "{source.alias}.{column.name}" must appear in the GROUP BY clause '
            "or be used in an aggregate function",
            sqlstate.GROUPING_ERROR,
        )

    def numbered[T](self, expr: T) -> T:
        """Renumber the aggregate columns in `expr` to follow the keys, once all keys are known."""
        count = len(self.keys)

        def change(part: Expr) -> Expr | None:
            if isinstance(part, Column) and part.rel == self.rel and part.index == MASK_PLACE:
                return Column(part.type, False, part.rel, count + len(self.calls), part.name)
            if isinstance(part, Column) and part.rel == self.rel and part.index >= _KEY_PLACE:
                return Column(part.type, part.nullable, part.rel, part.index - _KEY_PLACE + count, part.name)
            return None

        return rewrite(expr, change)
