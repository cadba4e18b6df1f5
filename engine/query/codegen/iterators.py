"""Generates single-use iterators for pipelined rows nodes (see `rules.pipelining`)."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext
from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.deferral import as_root
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.yield_points import YIELD_LINE
from exdbsql.engine.query.ir.plan import (
    Cut,
    Distinct,
    Limit,
    Plan,
    Project,
    Recursive,
    SetOperation,
    Sort,
    Values,
    With,
)
from exdbsql.engine.query.runtime.ordered_rows import merged, sorted_incrementally, sorted_on_demand
from exdbsql.engine.query.runtime.pipelines import Spool, distinct_rows, in_turn
from exdbsql.schema.threads.recursion import recursive

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.rows import RowsCompiler


class IteratorCompiler:
    """Compiles the pipelined rows nodes of one module."""

    def __init__(self, module: Module, rows: RowsCompiler) -> None:
        self.module = module
        self.rows = rows

    @recursive
    def iterator(self, plan: Plan, frame: Frame) -> str:
        """Source of an iterator over the output tuples, or of their list if the node is neither pipelined nor spills."""
        spilling = self.rows.spilling
        if spilling.applies(plan) and (plan not in self.module.pipelined or isinstance(plan, Sort)):
            return spilling.iterator(plan, frame)
        if plan not in self.module.pipelined:
            return self.rows.rows(plan, frame)
        match plan:
            case Project():
                if count := self.module.pipelined.first_rows(plan):
                    self.rows.streams.scans.expect_first(plan.child, str(count))
                return self.rows.generator(plan, frame)
            case Cut() if self.rows.locks.is_traced(plan):
                return self.iterator(plan.child, frame)
            case Cut():
                return f"(row[:{plan.visible}] for row in {self._named(plan.child, frame)})"
            case Distinct():
                key = "" if plan.on is None else f", itemgetter({', '.join(map(str, plan.on))})"
                return self._distinct(self.iterator(plan.child, frame) + key)
            case Sort():
                return self._sorted(plan, frame)
            case SetOperation(order=(_, *_)):
                return self.merged(plan, frame)
            case Limit():
                return self.rows.limited(plan, frame, self.first_rows)
            case Values():
                return self.each_value(plan, frame)
            case SetOperation():
                rows = self.in_turn(united(plan), frame)
                return rows if plan.every else self._distinct(rows)
            case With():
                self.rows.define_common_tables(plan, frame)
                return self.iterator(plan.body, frame)
            case Recursive():
                return self._recursive(plan, frame)
        raise AssertionError(plan)

    def spool(self, plan: Plan, frame: Frame) -> str:
        """Source of rows that can be read repeatedly: a `Spool` if the node is pipelined, else a sequence."""
        rows = self.iterator(plan, frame)
        if plan not in self.module.pipelined and self.rows.spilling.applies(plan):
            return self.rows.spilling.buffered(rows)
        return f"{self.module.bind('Spool', Spool)}({rows})" if plan in self.module.pipelined else rows

    def in_turn(self, queries: Sequence[Plan], frame: Frame) -> str:
        """Source of an iterator over the rows of queries, each of which starts when its first row is read."""
        names = []
        for query in queries:
            names.append(self.module.name("part"))
            body = Frame(self.module, [], dict(frame.env))
            with as_root(body) if frame.lines is self.module.root.lines else nullcontext():
                rows = self.iterator(query, body)
            frame.define(names[-1], [], body, rows)
        return f"{self.module.bind('in_turn', in_turn)}({', '.join(names)})"

    def merged(self, plan: SetOperation, frame: Frame) -> str:
        """Source of an iterator over a UNION of ordered inputs."""
        parts = ", ".join(self._named(part, frame) for part in united(plan))
        rows = f"{self.module.bind('merged', merged)}({self.rows.order_keys(plan.order)}, [{parts}])"
        return rows if plan.every else self._distinct(rows)

    def _sorted(self, plan: Sort, frame: Frame) -> str:
        keys = self.rows.order_keys(plan.keys)
        if not plan.presorted:
            return (
                f"{self.module.bind('sorted_on_demand', sorted_on_demand)}({self.rows.rows(plan.child, frame)}, {keys})"
            )
        function = self.module.bind("sorted_incrementally", sorted_incrementally)
        return f"{function}({self.iterator(plan.child, frame)}, {keys}, {plan.presorted})"

    def each_value(self, plan: Values, frame: Frame) -> str:
        """Source of an iterator that computes each row of VALUES when it is read."""
        rows = ", ".join(f"lambda: {self.rows.tuple_of(row, frame)}" for row in plan.rows)
        return f"(row() for row in {frame.assign('values', f'[{rows}]')})"

    def first_rows(self, plan: Limit, offset: str, stop: str, frame: Frame) -> str:
        """Source of an iterator over a slice of the input of a Limit."""
        if isinstance(plan.child, Project) and plan.limit is not None:
            self.rows.streams.scans.push_limit(plan.child.child, stop)
            return f"islice({self.rows.generator(plan.child, frame)}, {offset}, {stop})"
        return f"islice({self.iterator(plan.child, frame)}, {offset}, {stop})"

    def _named(self, plan: Plan, frame: Frame) -> str:
        return frame.assign("part", self.iterator(plan, frame))

    def _distinct(self, rows: str) -> str:
        return f"{self.module.bind('distinct_rows', distinct_rows)}({rows})"

    def _recursive(self, plan: Recursive, frame: Frame) -> str:
        """A generator that runs the recursive term only after the rows of the previous iteration have been read."""
        base = self.rows.rows(plan.base, frame)
        function, newest = self.module.name("recursion"), self.module.name("newest")
        body, loop = Frame(self.module), Frame(self.module, [], {**frame.env, plan.table_rel: newest})
        loop.add(f"yield from {newest}")
        loop.add(f"{newest} = {self.rows.rows(plan.step, loop)}")
        if plan.distinct:
            body.add(f"{newest} = list(dict.fromkeys({newest}))")
            seen = body.assign("seen", f"set({newest})")
            loop.add(f"{newest} = [row for row in dict.fromkeys({newest}) if row not in {seen}]")
            loop.add(f"{seen}.update({newest})")
        body.lines += [f"while {newest}:", *indented([YIELD_LINE, *loop.lines])]
        frame.define(function, [newest], body, "None")
        return f"{function}({base})"


def united(plan: SetOperation) -> list[Plan]:
    """The queries of a chain of UNIONs that all keep duplicates, or all drop them."""
    parts: list[Plan] = []
    left: Plan = plan
    while isinstance(left, SetOperation) and (left.op, left.every, left.order) == ("UNION", plan.every, plan.order):
        parts.append(left.right)
        left = left.left
    return [left, *reversed(parts)]
