"""Binds window function calls, window definitions and frames.

Each call becomes a column of a new relation. Windows are evaluated after grouping, so they may use aggregates.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field, replace
from functools import partial
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.functions import aggregates, calls
from exdbsql.engine.query.binder.functions.aggregates import sort_key
from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES, RANKS, WINDOW_FUNCTIONS
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.ir.expressions import Column, Const, Expr
from exdbsql.engine.query.ir.plan import (
    FrameBound,
    SortKey,
    WindowCall,
    WindowFrame,
    WindowSpec,
    used_rels,
)
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.alternatives import unify_alternatives
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.grouping import Grouping
from exdbsql.engine.query.semantics.overloads import Match
from exdbsql.schema import sqlstate
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import (
    BIGINT,
    DATE,
    INTEGER,
    INTERVAL,
    NUMERIC,
    TIME,
    TIMESTAMP,
    SqlType,
)
from exdbsql.schema.versioning.overrides import overridable

_RANKS: Final = {"row_number": BIGINT, **RANKS}


@lazy_dataclass()
class WindowCalls:
    """The window functions of one SELECT; `rel` is the relation of their values, `named` the WINDOW clause."""

    context: StatementContext
    grouping: Grouping
    rel: int
    named: dict[str, syntax.Window] = field(default_factory=dict)
    calls: list[WindowCall] = field(default_factory=list)
    used: set[str] = field(default_factory=set)
    _places: dict[WindowCall, int] = field(default_factory=dict, init=False)

    def define(self, windows: Sequence[syntax.NamedWindow]) -> None:
        """Register the definitions of the WINDOW clause."""
        for one in windows:
            if one.name in self.named:
                raise self.context.error(one, f'window "{one.name}" is already defined', sqlstate.WINDOWING_ERROR)
            self.named[one.name] = one.window

    def check(self, outer: ExpressionBinder) -> None:
        """Bind the definitions that no call uses, to report their errors."""
        for name, window in self.named.items():
            if name not in self.used:
                self._spec(self._inner(outer), window, (name,))

    def _inner(self, outer: ExpressionBinder) -> ExpressionBinder:
        return outer.for_clause("window function arguments", self.grouping)

    def add(self, outer: ExpressionBinder, node: syntax.Call, match: Match | None) -> Expr:
        """Register a call and return its result column. `match` is set for a routine of the dictionary."""
        assert node.over is not None
        inner = self._inner(outer)
        call = self._call(inner, node, self._spec(inner, node.over, ()), match)
        if (at := self._places.setdefault(call, len(self.calls))) == len(self.calls):
            self.calls.append(call)
        nullable = call.name not in (*_RANKS, "count", "regr_count")
        return Column(call.type, nullable, self.rel, at, call.name)

    # the function

    def _call(self, inner: ExpressionBinder, node: syntax.Call, spec: WindowSpec, match: Match | None) -> WindowCall:
        context, name = self.context, node.name
        if node.is_within_group:
            raise context.unsupported(node, "OVER for an ordered-set aggregate")
        is_window = match is None and name in WINDOW_FUNCTIONS
        if not is_window and not (match.routine.aggregation if match else calls.is_aggregate(context, node)):
            message = f"OVER specified, but {name} is not a window function nor an aggregate function"
            hint = did_you_mean(name, (*WINDOW_FUNCTIONS, *AGGREGATE_NAMES))
            raise context.error(node, message, sqlstate.WRONG_OBJECT_TYPE, hint)
        if node.is_distinct:
            raise context.unsupported(node, "DISTINCT in a window function")
        if node.order:
            raise context.unsupported(node, "ORDER BY in the arguments of a window function")
        if is_window:
            return self._window_function(inner, node, name, spec)
        filtering = inner.for_clause("FILTER", self.grouping)
        aggregate = aggregates.bound_call(inner, filtering, node, match)
        return WindowCall(aggregate.name, (), aggregate.type, spec, aggregate)

    def _window_function(self, inner: ExpressionBinder, node: syntax.Call, name: str, spec: WindowSpec) -> WindowCall:
        if node.filter is not None:
            message = "FILTER is not implemented for non-aggregate window functions"
            raise self.context.error(node, message, sqlstate.FEATURE_NOT_SUPPORTED)
        args = [inner.bind(a) for a in node.args]
        least, most = {"ntile": (1, 1), "lag": (1, 3), "lead": (1, 3), "nth_value": (2, 2)}.get(
            name, (1, 1) if name.endswith("_value") else (0, 0)
        )
        if not least <= len(args) <= most or node.is_variadic:
            raise operators.no_function(self.context, node, name, args)
        if name in _RANKS:
            return WindowCall(name, (), _RANKS[name], spec)
        integer = partial(operators.implicit, self.context, node, target=INTEGER, what="argument")
        if name == "ntile":
            return WindowCall(name, (integer(args[0]),), INTEGER, spec)
        value = operators.typed(self.context, node, args[0])
        rest = [integer(a) for a in args[1:2]]
        result: SqlType = value.known_type.unconstrained
        if len(args) == 3:
            unified, target = unify_alternatives(self.context, node, [value, args[2]], name)
            value, rest = unified[0], [*rest, unified[1]]
            result = target or result
        return WindowCall(name, (value, *rest), result, spec)

    # the window

    def _spec(self, inner: ExpressionBinder, node: syntax.Window, seen: tuple[str, ...]) -> WindowSpec:
        base = None if node.base is None else self._base(inner, node, node.base, seen)
        partition = tuple(operators.sortable(self.context, part, inner.typed(part)) for part in node.partition)
        order = tuple(sort_key(inner, key) for key in node.order)
        frame = None
        if base is not None:
            if partition or (order and base.order):
                message = f'cannot override {"PARTITION" if partition else "ORDER"} BY clause of window "{node.base}"'
                raise self.context.error(node, message, sqlstate.WINDOWING_ERROR)
            partition, order, frame = base.partition, order or base.order, base.frame
        if node.frame is not None:
            order, frame = self._frame(inner, node.frame, order)
        return WindowSpec(partition, _significant(order, frame), frame)

    def _base(self, inner: ExpressionBinder, node: syntax.Window, name: str, seen: tuple[str, ...]) -> WindowSpec:
        window = self.named.get(name)
        if window is None or name in seen:
            raise self.context.error(
                node, f'window "{name}" does not exist', sqlstate.UNDEFINED_OBJECT, did_you_mean(name, self.named)
            )
        self.used.add(name)
        found = self._spec(inner, window, (*seen, name))
        # Unlike in PostgreSQL, OVER (name) without further clauses means OVER name.
        if found.frame is not None and (node.partition or node.order or node.frame):
            raise self.context.error(
                node, f'cannot copy window "{name}" because it has a frame clause', sqlstate.WINDOWING_ERROR
            )
        return found

    # the frame

    def _frame(
        self, inner: ExpressionBinder, node: syntax.Frame, order: tuple[SortKey, ...]
    ) -> tuple[tuple[SortKey, ...], WindowFrame]:
        mode = node.unit
        if mode == "groups" and not order:
            raise self.context.error(node, "GROUPS mode requires an ORDER BY clause", sqlstate.WINDOWING_ERROR)
        start, end = _bound(inner, node.first), _bound(inner, node.last)
        self._check_bounds(node, start, end)
        converted = self._range_order(node, order) if mode == "range" and (start.offset or end.offset) else order
        start, end = (
            replace(one, offset=one.offset and self.frame_offset(node, mode, one.offset, order)) for one in (start, end)
        )
        return converted, WindowFrame(mode, start, end, node.exclude or "no others")

    def _check_bounds(self, node: syntax.Node, start: FrameBound, end: FrameBound) -> None:
        problem = None
        if start.kind == "unbounded" and not start.before:
            problem = "frame start cannot be UNBOUNDED FOLLOWING"
        elif end.kind == "unbounded" and end.before:
            problem = "frame end cannot be UNBOUNDED PRECEDING"
        elif start.kind == "current" and end.before:
            problem = "frame starting from current row cannot have preceding rows"
        elif start.kind == "offset" and not start.before and (end.kind == "current" or end.before):
            problem = "frame starting from following row cannot have preceding rows"
        if problem is not None:
            raise self.context.error(node, problem, sqlstate.WINDOWING_ERROR)

    def _range_order(self, node: syntax.Node, order: tuple[SortKey, ...]) -> tuple[SortKey, ...]:
        if len(order) != 1:
            raise self.context.error(
                node,
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column",
                sqlstate.WINDOWING_ERROR,
            )
        key = order[0]
        kind = key.expr.known_type
        if kind == DATE:
            return (replace(key, expr=convert(key.expr, TIMESTAMP)),)
        if kind.name == TIME.name:
            return (replace(key, expr=convert(key.expr, INTERVAL)),)
        if not (kind.is_numeric or kind.is_temporal or kind.name == INTERVAL.name):
            raise self.context.unsupported(node, f"RANGE with an offset for the type {kind}")
        return order

    @overridable
    def frame_offset(self, node: syntax.Node, mode: str, offset: Expr, order: tuple[SortKey, ...]) -> Expr:
        if used_rels(offset):
            raise self.context.error(
                node, f"argument of {mode.upper()} must not contain variables", sqlstate.INVALID_COLUMN_REFERENCE
            )
        if mode != "range":
            return operators.implicit(self.context, node, offset, BIGINT, f"argument of {mode.upper()}")
        kind = order[0].expr.known_type
        wanted = INTERVAL if kind.is_temporal or kind.name == INTERVAL.name else kind
        if offset.type is not None and offset.type.is_float and kind.name == NUMERIC.name:
            raise self.context.unsupported(node, f"RANGE with an offset of type {offset.type} for the type numeric")
        if offset.type is not None and offset.type.is_numeric and wanted.is_numeric:
            unified, _ = operators.unify(self.context, node, [offset, Const(wanted, True, None)], "RANGE")
            return unified[0]
        return operators.implicit(self.context, node, offset, wanted, "RANGE offset")


def _bound(binder: ExpressionBinder, node: syntax.FrameBound) -> FrameBound:
    offset = None if node.offset is None else binder.bind(node.offset)
    kind = "current" if node.kind == "current row" else "unbounded" if offset is None else "offset"
    return FrameBound(kind, node.kind == "preceding", offset)


def _significant(order: tuple[SortKey, ...], frame: WindowFrame | None) -> tuple[SortKey, ...]:
    """The order without keys that come again."""
    if frame is not None and frame.mode == "range":
        return order
    out: dict[Expr, SortKey] = {}
    for key in order:
        out.setdefault(key.expr, key)
    return tuple(out.values())
