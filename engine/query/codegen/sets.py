"""Generates code for set-returning functions and grouping sets."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.deferral import computed_once
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    FunctionScan,
    Gathered,
    GroupingSets,
    Plan,
    ProjectSet,
    provided_rels,
    used_rels,
)
from exdbsql.engine.query.library.array_values import side_by_side, with_ordinality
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
            name = self.module.bind("side_by_side", partial(Rescan, zipped_rows) if pipelined else side_by_side)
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
        """The groups of every set, one after the other; the rows are gathered once."""
        inner = Frame(self.module, frame.lines, dict(frame.env))
        clauses = self.streams.stream(plan.child, inner)
        pattern = self.streams.pattern(plan.child, inner)
        member = f"({pattern})" if "," in pattern else pattern or "None"
        members = frame.assign("gathered", f"[{member} {self.streams.joined(clauses)}]")
        self.gathered[plan.child] = [f"for {member if pattern else '_'} in {members}"]
        variables = {rel: inner.env[rel] for rel in provided_rels(plan.child)}
        parts = []
        for places in plan.sets:
            own = Frame(self.module, frame.lines, {**frame.env, **variables})
            keys = tuple(plan.keys[i] for i in places)
            rows = self.streams.rows.aggregates.rows(
                Aggregate(plan.rel, Gathered(plan.child), keys, plan.calls, not places), own
            )
            parts.append(self._widened(rows, places, plan))
        variable = self.streams.variable(plan.rel, "group", frame)
        rows = frame.assign("all_groups", f"[{', '.join('*' + p for p in parts)}]")
        return [f"for {variable} in {rows}"]

    def _widened(self, rows: str, places: tuple[int, ...], plan: GroupingSets) -> str:
        mask = sum(1 << i for i in range(len(plan.keys)) if i not in places)
        values = [f"group[{places.index(i)}]" if i in places else "None" for i in range(len(plan.keys))]
        values += [f"group[{len(places) + i}]" for i in range(len(plan.calls))]
        return f"[({', '.join([*values, str(mask)])},) for group in {rows}]"

    def gathered_rows(self, plan: Gathered) -> list[str]:
        """Clauses over materialized rows."""
        return self.gathered[plan.child]


def _on_demand(call: Expr) -> Expr:
    """A call of ``generate_series`` that produces its rows on demand; any other call is returned unchanged."""
    if not isinstance(call, Call) or not is_series(call):
        return call
    return replace(call, names=tuple((name, partial(Rescan, ITERATORS[name])) for name, _ in call.names))
