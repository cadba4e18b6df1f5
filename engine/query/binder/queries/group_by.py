"""Binds the keys of GROUP BY, and makes the plan node that groups by them.

A key is a position, a name or an expression. As in PostgreSQL, each key belongs to one output column: the one that it
names, or else the first with its expression. Two output columns with one expression can thus be different keys of
grouping sets.
"""

from __future__ import annotations

from collections.abc import Sequence

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.queries.order_by import named_output, position
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Aggregate, GroupingSets, Plan, used_rels, walk
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.grouping import Grouping
from exdbsql.engine.query.semantics.grouping_sets import Places, SetsOfKeys, is_grouping_set
from exdbsql.engine.query.semantics.outputs import Output
from exdbsql.engine.query.semantics.set_returning import SetCalls
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.versioning.overrides import overridable


class GroupKeys:
    """The GROUP BY clause of one SELECT. `binder` binds its select list, whose windows are the relation `window_rel`."""

    def __init__(
        self, node: syntax.Select, binder: ExpressionBinder, grouping: Grouping, sets: SetCalls, window_rel: int
    ) -> None:
        self.grouping = grouping
        self.sets = sets
        self.has_sets = any(map(is_grouping_set, node.group))
        self._node = node
        self.context = binder.context
        self._binder = binder.for_clause("GROUP BY", sets=sets)
        self._window_rel = window_rel
        self._places: dict[int | Expr, int] = {}
        self._key_sets: list[Places] = [()]

    def bind(self, outputs: list[Output]) -> None:
        """Add the keys to the grouping."""
        if self._node.group:
            self._key_sets = SetsOfKeys(self.context, lambda item: self._key(item, outputs)).product(self._node.group)
        if self.has_sets and not self.context.only_checks:  # A stored view stays valid, but cannot be read.
            keys = set(self._places.values())
            self.grouping.partial_keys = keys - keys.intersection(*filter(None, self._key_sets))
        if self._node.is_group_distinct:
            self._key_sets = list({frozenset(places): places for places in self._key_sets}.values())

    def of_output(self, at: int) -> Expr | None:
        """The key that belongs to an output column, as a column of the groups."""
        place = self._places.get(at)
        return None if place is None else self.grouping.key_column(place)

    def groups(self, plan: Plan) -> Plan:
        """The groups of the rows of `plan`. Call it when all expressions are restated over the groups."""
        grouping = self.grouping
        plan, keys = self.sets.expand(plan, grouping.keys)
        if not self.has_sets and not grouping.mask_used:
            return Aggregate(grouping.rel, plan, tuple(keys), tuple(grouping.calls), not self._node.group)
        dependent = range(len(self._places), len(keys))  # These columns depend on a primary key.
        key_sets = tuple((*places, *dependent) if places else places for places in self._key_sets)
        return GroupingSets(grouping.rel, plan, tuple(keys), tuple(grouping.calls), key_sets)

    def _key(self, item: syntax.Expression, outputs: list[Output]) -> int:
        """The position of an item among the keys."""
        at = position(self.context, item, sum(not output.hidden for output in outputs), "GROUP BY")
        if at is None and not (isinstance(item, syntax.ColumnRef) and self._binder.scope.has_column(item.parts[0])):
            at = named_output(self.context, item, outputs, "GROUP BY")
        expr = self.checked_key(item, self._binder.bind(item) if at is None else outputs[at].expr)
        if at is None or not self.has_sets:
            at = next((i for i, output in enumerate(outputs) if output.expr == expr), None)
        expr = operators.typed(self.context, item, expr)
        place = self._places.setdefault(expr if at is None else at, len(self._places))
        if place == len(self.grouping.keys):
            self.grouping.keys.append(operators.sortable(self.context, item, expr))
        return place

    @overridable
    def checked_key(self, item: syntax.Expression, expr: Expr) -> Expr:
        """A key must not need the groups."""
        parts: Sequence[Expr] = (expr, *(self.sets.calls[at] for at in self.sets.used_in([expr])))
        rels = used_rels(parts)
        if self.grouping.rel in rels or any(map(Grouping.is_mask, walk(parts))):
            raise self.context.error(item, "aggregate functions are not allowed in GROUP BY", sqlstate.GROUPING_ERROR)
        if self._window_rel in rels:
            raise self.context.error(item, "window functions are not allowed in GROUP BY", sqlstate.WINDOWING_ERROR)
        return expr
