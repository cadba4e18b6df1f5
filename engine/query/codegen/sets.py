"""Generates code for set-returning functions and grouping sets."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.accumulators import Accumulators, can_accumulate
from exdbsql.engine.query.codegen.deferral import computed_once
from exdbsql.engine.query.codegen.module import MOST_LOOPS, Frame, Module, nested_loops
from exdbsql.engine.query.codegen.yield_points import with_yield_points
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    FunctionScan,
    Gathered,
    GroupingSets,
    Plan,
    ProjectSet,
    used_rels,
)
from exdbsql.engine.query.library.array_values import with_ordinality
from exdbsql.engine.query.library.series import ITERATORS
from exdbsql.engine.query.rules.pipelining import is_series
from exdbsql.engine.query.runtime.pipelines import Rescan, numbered_rows, zipped_rows

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.streams import StreamCompiler


class SetCompiler:
    """Compiles the set-returning functions and grouping sets of one module."""

    def __init__(self, module: Module, streams: StreamCompiler) -> None:
        self.module = module
        self.streams = streams
        self.gathered: dict[Plan, list[str]] = {}

    def scan(self, plan: FunctionScan, frame: Frame) -> list[str]:
        """Clauses over the rows of functions in FROM."""
        if used_rels(plan.calls):
            rows = self.streams.iterable(self._rows(plan, plan.widths, frame), plan.calls, frame)
        elif frame.lines is self.module.root.lines:
            rows = frame.assign(f"rows_{plan.alias}", self._rows(plan, plan.widths, self.module.root))
        else:
            rows = computed_once(self.module, plan, f"rows_{plan.alias}", partial(self._rows, plan, plan.widths))
        return [f"for {self.streams.variable(plan.rel, plan.alias, frame)} in {rows}"]

    def _rows(self, plan: FunctionScan | ProjectSet, widths: tuple[int, ...], frame: Frame) -> str:
        pipelined = plan in self.module.pipelined
        code = ", ".join(self._call(_on_demand(call) if pipelined else call, frame) for call in plan.calls)
        if len(plan.calls) > 1:
            zipped = partial(Rescan, zipped_rows) if pipelined else lambda *given: list(zipped_rows(*given))
            name = self.module.bind("side_by_side", zipped)
            code = f"{name}({widths}, {code})"
        if isinstance(plan, FunctionScan) and plan.ordinality:
            name = self.module.bind("with_ordinality", partial(Rescan, numbered_rows) if pipelined else with_ordinality)
            code = f"{name}({code})"
        return code

    def _call(self, call: Expr, frame: Frame) -> str:
        code = self.streams.expressions(frame).value(call)
        return f"({code} or [])" if call.nullable else code  # a list, because it can become the statement's result

    def project(self, plan: ProjectSet, frame: Frame, once: bool) -> list[str]:
        """Clauses for the set-returning functions of a select list, which advance in lockstep."""
        clauses = self.streams.stream(plan.child, frame, once=once)
        code = self._rows(plan, (1,) * len(plan.calls), frame)
        rows = self.streams.iterable(code, plan.calls, frame)
        item = self.streams.variable(plan.rel, "item", frame)
        if not plan.discarded:
            return [*clauses, f"for {item} in {rows}"]
        loop = f"for {item} in {self.module.bind('chain', chain)}({rows}, (None,))"
        return [*clauses, loop, f"if ({item} is not None or not {self.streams.rows.tuple_of(plan.discarded, frame)})"]

    # grouping sets

    def grouping_sets(self, plan: GroupingSets, frame: Frame) -> list[str]:
        """The groups of every set, one after the other. The input is read once."""
        inner = Frame(self.module, frame.lines, dict(frame.env))
        clauses = self.streams.stream(plan.child, inner, once=True)
        sets = [
            Aggregate(plan.rel, Gathered(plan.child), tuple(plan.keys[i] for i in places), plan.calls, not places)
            for places in plan.sets
        ]
        spills = self.streams.rows.spilling.applies(plan.child)
        if not spills and plan.calls and all(map(can_accumulate, plan.calls)) and 0 < len(clauses) <= MOST_LOOPS:
            codes = [Accumulators(self.streams, one, set(), inner).start() for one in sets]
            frame.lines += nested_loops(with_yield_points(clauses), [line for code in codes for line in code.steps])
            groups = [frame.assign("grouped", code.groups) for code in codes]
        else:
            self._gather(plan.child, clauses, inner)
            groups = [self.streams.rows.aggregates.rows(one, inner) for one in sets]
        parts = [self._widened(rows, places, plan) for rows, places in zip(groups, plan.sets, strict=True)]
        variable = self.streams.variable(plan.rel, "group", frame)
        if spills:
            every = f"{self.module.bind('chain', chain)}({', '.join(f'({part})' for part in parts)})"
            return [f"for {variable} in {every}"]
        rows = frame.assign("all_groups", f"[{', '.join(f'*[{part}]' for part in parts)}]")
        return [f"for {variable} in {rows}"]

    def _gather(self, plan: Plan, clauses: list[str], frame: Frame) -> None:
        pattern = self.streams.pattern(plan, frame)
        member = f"({pattern})" if "," in pattern else pattern or "None"
        members = frame.assign("gathered", self.streams.stored(plan, f"{member} {self.streams.joined(clauses)}"))
        self.gathered[plan] = [f"for {member if pattern else '_'} in {self.streams.unlisted(members)}"]

    def _widened(self, rows: str, places: tuple[int, ...], plan: GroupingSets) -> str:
        mask = sum(1 << i for i in range(len(plan.keys)) if i not in places)
        values = [f"group[{places.index(i)}]" if i in places else "None" for i in range(len(plan.keys))]
        values += [f"group[{len(places) + i}]" for i in range(len(plan.calls))]
        return f"({', '.join([*values, str(mask)])},) for group in {rows}"


def _on_demand(call: Expr) -> Expr:
    """A call of ``generate_series`` that produces its rows on demand; any other call is returned unchanged."""
    if not isinstance(call, Call) or not is_series(call):
        return call
    return replace(call, names=tuple((name, partial(Rescan, ITERATORS[name])) for name, _ in call.names))
