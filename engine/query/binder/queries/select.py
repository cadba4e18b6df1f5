"""Binds SELECT.

The plan has the logical order of the clauses: FROM, WHERE, GROUP BY and aggregates, HAVING, windows, set-returning
functions, the select list, DISTINCT, ORDER BY, row locks and LIMIT. `late_outputs` describes an exception.

`SortInput` computes the volatile and set-returning functions of a select list after ORDER BY, as PostgreSQL does.
``nextval`` then numbers the rows in their order, and no such function runs for a row beyond LIMIT. The sort carries
its keys and the columns that the other outputs read. A function in a sort key must still run first. If that function
returns a set, so must all others that do, because they advance side by side.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from exdbsql.engine.query.binder.expressions import NodeBinder
from exdbsql.engine.query.binder.functions.windows import WindowCalls
from exdbsql.engine.query.binder.queries import locking_clauses
from exdbsql.engine.query.binder.queries.from_clause import FromBinder
from exdbsql.engine.query.binder.queries.group_by import GroupKeys
from exdbsql.engine.query.binder.queries.limits import Limits
from exdbsql.engine.query.binder.queries.locking_clauses import InheritedClause, Locking
from exdbsql.engine.query.binder.queries.order_by import OrderBinder
from exdbsql.engine.query.binder.queries.select_list import bind_targets
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import (
    Cut,
    Derived,
    Distinct,
    Filter,
    OrderColumn,
    OutputColumn,
    Plan,
    Project,
    Sort,
    Window,
    provided_rels,
    rewrite,
)
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.grouping import Grouping
from exdbsql.engine.query.semantics.outputs import Output
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.query.semantics.set_returning import SetCalls
from exdbsql.engine.query.semantics.volatile_inputs import with_volatile_inputs
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import TEXT

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.queries.query import QueryBinder


class SelectBinder:
    """Binds one SELECT without its WITH clause."""

    def __init__(
        self, queries: QueryBinder, node: syntax.Select, parent: Scope | None, inherited: InheritedClause | None
    ) -> None:
        self._context = context = queries.context
        self._queries = queries
        self._node = node
        self._pins_outside = context.pin_literals
        self._scope = Scope(context, parent)
        self._locking = Locking(node, self._scope, inherited) if inherited or node.locks else None

    def bind(self) -> Plan:
        """The plan of the query."""
        context, node = self._context, self._node
        if node.into is not None:
            raise context.error(node.into, "SELECT ... INTO is not allowed here", sqlstate.SYNTAX_ERROR)
        plan = FromBinder(self._scope, self._queries, self._locking).bind(node.from_)
        if node.where is not None:
            plan = Filter(plan, (self._queries.expressions(self._scope, "WHERE").condition(node.where),))
        context.pin_literals = self._pins_outside or _compares_expressions(node)
        try:
            return self._result(plan)
        finally:
            context.pin_literals = self._pins_outside

    def _result(self, plan: Plan) -> Plan:
        context, node, scope, locking = self._context, self._node, self._scope, self._locking
        grouping = Grouping(context, scope, context.new_rel())
        sets = SetCalls(context, context.new_rel())
        windows = WindowCalls(context, grouping, context.new_rel())
        windows.define(node.windows)
        binder = NodeBinder(context, scope, self._queries, "SELECT", grouping, sets, windows.add)
        keys = GroupKeys(node, binder, grouping, sets, windows.rel)
        if keys.has_sets:
            grouping.nullable_keys = True
            scope.make_nullable()  # A column that is no key of a set is NULL in its groups.
        outputs = bind_targets(binder, node.targets)
        having = None
        if node.having is not None:
            having = binder.for_clause("HAVING", grouping).condition(node.having)
        ordering, grouping.in_sort_keys, sets.in_keys = OrderBinder(context), True, True
        order = ordering.over_outputs(node.order, binder, outputs)
        distinct_on = [ordering.place(key, binder, outputs, "DISTINCT ON") for key in node.distinct_on]
        distinct_on = [ordering.images.get(at, at) for at in distinct_on]
        windows.check(binder)
        keys.bind(outputs)
        if locking is not None:
            locking.check(
                has_aggregates=bool(grouping.calls), has_windows=bool(windows.calls), has_sets=bool(sets.calls)
            )
        if node.group or having is not None or grouping.calls or grouping.mask_used:
            plan = self._grouped(plan, keys, outputs, having, windows)
        if windows.calls:
            plan = Window(windows.rel, plan, tuple(windows.calls))
        locks = () if locking is None else locking.bind(plan)
        if locks:
            plan = locking_clauses.with_row_ids(plan, locks, context)
        context.pin_literals = self._pins_outside  # No other expression is compared with the limits.
        order, limits = ordering.numbered(order, outputs), Limits.of(context, self._queries, node, scope.parent)
        visible = sum(1 for o in outputs if not o.hidden)
        self._check_distinct(visible, len(outputs) - len(ordering.images), order, distinct_on)
        plan = self._sorted(plan, outputs, order, distinct_on, sets, Limits() if locks else limits)
        plan = limits.applied(plan, order)
        if locking is not None and locks:
            plan = locking.applied(plan, locks)
        return Cut(plan, visible) if len(outputs) > visible else plan

    def _grouped(
        self, plan: Plan, keys: GroupKeys, outputs: list[Output], having: Expr | None, windows: WindowCalls
    ) -> Plan:
        """Group the rows of `plan`, and restate all that is computed later in terms of keys and aggregates."""
        node, grouping, sets = self._node, keys.grouping, keys.sets
        exprs = [keys.of_output(at) or grouping.over_groups(o.node, o.expr) for at, o in enumerate(outputs)]
        having = grouping.over_groups(node.having, having)
        calls = grouping.over_groups(node, tuple(windows.calls))
        later = {at: grouping.over_groups(node, sets.calls[at]) for at in sets.used_in(exprs)}
        plan = with_volatile_inputs(keys.groups(plan), self._context)
        for output, expr in zip(outputs, exprs, strict=True):
            output.expr = grouping.numbered(expr)
        windows.calls = list(grouping.numbered(calls))
        for at, call in later.items():
            sets.calls[at] = grouping.numbered(call)
        return plan if having is None else Filter(plan, (grouping.numbered(having),))

    def _check_distinct(self, visible: int, width: int, order: list[OrderColumn], distinct_on: Sequence[int]) -> None:
        context, node = self._context, self._node
        if (node.is_distinct or distinct_on) and not visible:
            raise context.error(node, "SELECT DISTINCT must have at least one column", sqlstate.SYNTAX_ERROR)
        if node.is_distinct and not distinct_on and width > visible:
            message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list"
            raise context.error(node.order[0], message, sqlstate.INVALID_COLUMN_REFERENCE)
        if any(key.index not in distinct_on for key in order[: len(set(distinct_on))]):
            message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions"
            raise context.error(node.distinct_on[0], message, sqlstate.INVALID_COLUMN_REFERENCE)

    def _sorted(
        self,
        plan: Plan,
        outputs: list[Output],
        order: list[OrderColumn],
        distinct_on: Sequence[int],
        sets: SetCalls,
        limits: Limits,
    ) -> Plan:
        """The output rows after DISTINCT and ORDER BY. Rows beyond `limits` may be missing."""
        if self._node.is_distinct and not distinct_on:
            operators.check_keys(self._context, self._node, (output.expr.type for output in outputs))
            return _in_order(Distinct(_project(plan, outputs, sets)), order, ())
        keys = list(dict.fromkeys((*(key.index for key in order), *distinct_on)))
        operators.check_keys(self._context, self._node, (outputs[at].expr.type for at in keys))
        if sets.used_in([outputs[at].expr for at in keys]):
            plan = _expanded(plan, [o for at, o in enumerate(outputs) if at in keys or sets.used_in([o.expr])], sets)
        if not order or not _has_late_outputs(outputs, keys, sets):
            return _in_order(_project(plan, outputs, sets), order, distinct_on)
        for output in (outputs[at] for at in keys if outputs[at].expr.type is None):
            output.expr = operators.resolved(self._context, output.node, output.expr, TEXT)
        early = SortInput(plan, outputs, keys, sets)
        order = [replace(key, index=keys.index(key.index)) for key in order]
        plan = _in_order(early.project, order, [keys.index(at) for at in distinct_on])
        if not (limits.with_ties or sets.used_in([output.expr for output in outputs])):
            plan = limits.without_offset().applied(plan, order)
        return _project(early.stream(plan), outputs, sets)


def _expanded(plan: Plan, outputs: list[Output], sets: SetCalls) -> Plan:
    """Evaluate the set-returning functions of the outputs."""
    if sets.calls:
        plan, exprs = sets.expand(plan, [output.expr for output in outputs])
        for output, expr in zip(outputs, exprs, strict=True):
            output.expr = expr
    return plan


def _project(plan: Plan, outputs: list[Output], sets: SetCalls) -> Project:
    plan = _expanded(plan, outputs, sets)
    columns = tuple(OutputColumn(o.name, o.expr.type, o.expr.nullable, o.origin, o.domain) for o in outputs)
    return Project(plan, tuple(o.expr for o in outputs), columns, sum(1 for o in outputs if not o.hidden))


def _in_order(plan: Plan, order: Sequence[OrderColumn], distinct_on: Sequence[int]) -> Plan:
    # PostgreSQL also sorts by the DISTINCT ON keys that ORDER BY omits, and applications rely on it.
    implied = [i for i in dict.fromkeys(distinct_on) if all(key.index != i for key in order)]
    if order or implied:
        plan = Sort(plan, (*order, *(OrderColumn(i, False, False, True) for i in implied)))
    return Distinct(plan, tuple(distinct_on)) if distinct_on else plan


def _compares_expressions(node: syntax.Select) -> bool:
    """Whether literals decide which expressions are the same: then they stay part of the plan."""
    return bool(node.is_distinct or node.distinct_on) or any(not isinstance(e, syntax.ColumnRef) for e in node.group)


def _has_late_outputs(outputs: Sequence[Output], keys: Sequence[int], sets: SetCalls) -> bool:
    """Whether the outputs other than those at the positions `keys` call such a function."""
    others = tuple(output.expr for at, output in enumerate(outputs) if at not in keys)
    return bool(sets.used_in(others)) or has_effects(others)


class SortInput:
    """The rows to be sorted. Creating it restates `outputs` and the calls of `sets` over the sorted rows.

    Attributes:
        project: the rows. Their first columns are the outputs at the positions `keys`.
    """

    def __init__(self, plan: Plan, outputs: Sequence[Output], keys: Sequence[int], sets: SetCalls) -> None:
        self._rel = sets.context.new_rel()
        self._own = provided_rels(plan)
        self._exprs = [outputs[at].expr for at in keys]
        later = sets.used_in([output.expr for output in outputs])
        for at, output in enumerate(outputs):
            output.expr = self._column(keys.index(at)) if at in keys else rewrite(output.expr, self._carried)
        for at in later:
            sets.calls[at] = rewrite(sets.calls[at], self._carried)
        columns = tuple(OutputColumn(_name(expr), expr.type, expr.nullable) for expr in self._exprs)
        self.project = Project(plan, tuple(self._exprs), columns, len(columns))

    def stream(self, sorted_rows: Plan) -> Plan:
        """The input of the outputs."""
        return Derived(self._rel, sorted_rows, "sorted", len(self._exprs))

    def _column(self, at: int) -> Column:
        expr = self._exprs[at]
        return Column(expr.type, expr.nullable, self._rel, at, _name(expr))

    def _carried(self, expr: Expr) -> Expr | None:
        if not (isinstance(expr, Column) and expr.rel in self._own):
            return None
        if expr not in self._exprs:
            self._exprs.append(expr)
        return replace(expr, rel=self._rel, index=self._exprs.index(expr))


def _name(expr: Expr) -> str:
    return expr.name if isinstance(expr, Column) else "key"
