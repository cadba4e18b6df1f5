"""Generates the *spilling form* of a statement, which runs if one of its tables or write buffers is on disk.

The usual form passes lists between nodes, which is fastest for rows that are in memory anyway. In this form, each node
above a scan gives an iterator, and a node that must keep rows calls :mod:`exdbsql.engine.query.runtime.spilling`.
Both forms are correct wherever the tables are.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.query.codegen.iterators import united
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.nearest import nearest_clauses
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Param
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.runtime.spilling.hashing import distinct, set_operation
from exdbsql.engine.query.runtime.spilling.row_file import buffered
from exdbsql.engine.query.runtime.spilling.sorting import SpillingTopRows, sort, sort_ties, through_ties
from exdbsql.engine.query.runtime.spilling.work_area import work_area
from exdbsql.schema.threads.recursion import recursive

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.rows import RowsCompiler

_ALWAYS_LISTS: Final = (p.Values, p.LimitWithTies, p.Recursive)


def may_read_many(node: object) -> bool:
    """Whether a node is a scan that can give many rows in one run of its statement."""
    if isinstance(node, p.Scan):
        return not isinstance(node.access, p.PointAccess) or bool(p.used_rels(node.access))
    return isinstance(node, p.CteScan) or is_transition_table(node)


def is_transition_table(node: object) -> bool:
    """Whether a node reads the rows that a trigger has received."""
    call = node.calls[0] if isinstance(node, p.FunctionScan) else None
    return isinstance(call, Call) and call.template == "{0}" and isinstance(call.args[0], Param)


class SpillingCompiler:
    """Compiles the rows nodes of a spilling form."""

    def __init__(self, module: Module, rows: RowsCompiler) -> None:
        self.module = module
        self.rows = rows

    def applies(self, plan: p.Plan) -> bool:
        """Whether the rows of a node must not be listed."""
        may_spill = self.module.spills and id(plan) not in self.module.below_locks
        return may_spill and not isinstance(plan, _ALWAYS_LISTS) and any(map(may_read_many, p.walk(plan)))

    def area(self) -> str:
        """The variable of the statement's `WorkArea`."""
        module = self.module
        name = module.name_for(work_area, "area")
        if (lines := [f"{name} = {module.bind('work_area', work_area)}(txn)"]) not in module.deferred:
            module.deferred.append(lines)
        return name

    def call(self, operator: Callable[..., Any], *arguments: object) -> str:
        """Source of the call of an operator, whose first argument is the work area."""
        return f"{self.module.bind(operator.__name__, operator)}({', '.join(map(str, (self.area(), *arguments)))})"

    def buffered(self, rows: str) -> str:
        """Source of a list or a `RowFile`."""
        return self.call(buffered, rows)

    @recursive
    def iterator(self, plan: p.Plan, frame: Frame) -> str:
        """Source of the output tuples of a node, for one pass."""
        rows, iterator = self.rows, self.rows.iterators.iterator
        match plan:
            case p.Project():
                return rows.drawing_generator(plan, frame)
            case p.Cut():
                return f"map(itemgetter(slice({plan.visible})), {iterator(plan.child, frame)})"
            case p.Sort(presorted=0):
                return self.call(sort, iterator(plan.child, frame), rows.order_keys(plan.keys))
            case p.Sort():
                return self.call(sort_ties, iterator(plan.child, frame), rows.order_keys(plan.keys), plan.presorted)
            case p.Distinct():
                key = "tuple" if plan.on is None else f"itemgetter({', '.join(map(str, plan.on))})"
                return self.call(distinct, self._input(plan.child, frame), key)
            case p.Limit():
                return rows.limited(plan, frame, self._first_rows)
            case p.SetOperation():
                return self._set_operation(plan, frame)
            case p.With():
                rows.define_common_tables(plan, frame)
                return iterator(plan.body, frame)
        raise AssertionError(plan)

    def _input(self, plan: p.Plan, frame: Frame) -> str:
        """The rows of an input that the usual form lists. Its effects do not depend on how far it is read."""
        rows = self.rows.iterators.iterator(plan, frame)
        return frame.assign("part", self.buffered(rows) if has_effects(plan) else rows)

    def _first_rows(self, plan: p.Limit, offset: str, stop: str, frame: Frame) -> str:
        if isinstance(plan.child, p.Sort) and plan.limit is not None and plan.child not in self.module.pipelined:
            return f"islice({self._top_rows(plan.child, stop, frame)}, {offset}, None)"
        return self.rows.iterators.first_rows(plan, offset, stop, frame)

    def _top_rows(self, plan: p.Sort, count: str, frame: Frame) -> str:
        compiler, bind, child = self.rows, self.module.bind, plan.child
        top = frame.assign("top", f"{bind('SpillingTopRows', SpillingTopRows)}()")
        if isinstance(child, p.Project) and (clauses := nearest_clauses(compiler.streams, plan, count, frame)):
            rows = f"({compiler.element(child, frame)} {compiler.streams.joined(clauses)})"
        elif plan.presorted and isinstance(child, p.Project):
            compiler.streams.scans.expect_first(child.child, count)
            rows = compiler.generator(child, frame)
        else:
            rows = compiler.discarding(plan, top, frame) or compiler.iterators.iterator(child, frame)
        if plan.presorted:
            leading = compiler.order_keys(plan.keys[: plan.presorted])
            rows = f"{bind('through_ties', through_ties)}({rows}, {count}, {leading})"
        return f"{top}.first({self.area()}, {rows}, {count}, {compiler.order_keys(plan.keys)})"

    def _set_operation(self, plan: p.SetOperation, frame: Frame) -> str:
        if plan.order:
            return self.rows.iterators.merged(plan, frame)
        if plan.op != "UNION":
            left, right = self._input(plan.left, frame), self._input(plan.right, frame)
            return self.call(set_operation, left, right, plan.op == "INTERSECT", plan.every)
        rows = f"{self.module.bind('chain', chain)}({', '.join([self._input(part, frame) for part in united(plan)])})"
        return rows if plan.every else self.call(distinct, rows)
