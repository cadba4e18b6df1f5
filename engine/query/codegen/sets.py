"""Generates code for set-returning functions and grouping sets."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final

from exdbsql.engine.query.codegen.accumulators import Accumulators, can_accumulate
from exdbsql.engine.query.codegen.deferral import computed_once
from exdbsql.engine.query.codegen.module import MOST_LOOPS, Frame, Module, nested_loops
from exdbsql.engine.query.codegen.yield_points import with_yield_points
from exdbsql.engine.query.ir.expressions import Call, Case, Column, Expr, null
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
from exdbsql.engine.query.runtime.aggregation import groups_of_sets
from exdbsql.engine.query.runtime.pipelines import Rescan, numbered_rows, zipped_rows
from exdbsql.schema.types.sql_types import BOOLEAN

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.streams import StreamCompiler

MOST_WRITTEN_COLUMNS: Final = 600
"""Grouping sets with more keys and aggregates in all share their code, and need the list of their input."""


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
        spills = self.streams.rows.spilling.applies(plan.child)
        if len(plan.sets) * (1 + len(plan.keys) + len(plan.calls)) > MOST_WRITTEN_COLUMNS:
            parts = [self._sets_in_turn(plan, clauses, inner)]
        else:
            parts = self._written_sets(plan, clauses, inner, spills)
        variable = self.streams.variable(plan.rel, "group", frame)
        if spills:
            every = f"{self.module.bind('chain', chain)}({', '.join(f'({part})' for part in parts)})"
            return [f"for {variable} in {every}"]
        rows = frame.assign("all_groups", f"[{', '.join(f'*[{part}]' for part in parts)}]")
        return [f"for {variable} in {rows}"]

    def _written_sets(self, plan: GroupingSets, clauses: list[str], frame: Frame, spills: bool) -> list[str]:
        """For each set, the inside of a comprehension over its groups. Each set has its own code."""
        sets = [_grouped_by(plan, [plan.keys[at] for at in places]) for places in plan.sets]
        if not spills and plan.calls and all(map(can_accumulate, plan.calls)) and 0 < len(clauses) <= MOST_LOOPS:
            codes = [Accumulators(self.streams, one, set(), frame).start() for one in sets]
            frame.lines += nested_loops(with_yield_points(clauses), [line for code in codes for line in code.steps])
            groups = [frame.assign("grouped", code.groups) for code in codes]
        else:
            self._gather(plan.child, clauses, frame)
            groups = [self.streams.rows.aggregates.rows(one, frame) for one in sets]
        return [self._widened(rows, places, plan) for rows, places in zip(groups, plan.sets, strict=True)]

    def _sets_in_turn(self, plan: GroupingSets, clauses: list[str], frame: Frame) -> str:
        """The inside of a comprehension over the groups of all sets. One function takes flags that choose its keys."""
        self._gather(plan.child, clauses, frame)
        rel = min([0, *frame.env]) - 1
        flags = self.streams.variable(rel, "chosen", frame)
        keys = [
            Case(key.type, True, ((Column(BOOLEAN, False, rel, at, "chosen"), key),), null(key.type))
            for at, key in enumerate(plan.keys)
        ]
        functions = [self.module.name("groups"), self.module.name("total")]
        for name, arguments, one in zip(functions, ([flags], []), (keys, []), strict=True):
            body = Frame(self.module, [], dict(frame.env))
            frame.define(name, arguments, body, self.streams.rows.aggregates.rows(_grouped_by(plan, one), body))
        groups = self.module.bind("groups_of_sets", partial(groups_of_sets, plan.sets, len(plan.keys)))
        return f"group for group in {groups}({', '.join(functions)})"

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


def _grouped_by(plan: GroupingSets, keys: Sequence[Expr]) -> Aggregate:
    return Aggregate(plan.rel, Gathered(plan.child), tuple(keys), plan.calls, not keys)


def _on_demand(call: Expr) -> Expr:
    """A call of ``generate_series`` that produces its rows on demand; any other call is returned unchanged."""
    if not isinstance(call, Call) or not is_series(call):
        return call
    return replace(call, names=tuple((name, partial(Rescan, ITERATORS[name])) for name, _ in call.names))
