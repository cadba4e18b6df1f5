"""Generates aggregates that keep a running state for each group, and hold none of their input rows.

The state is a few slots: local variables for a single group, or else the items of a list. Calls share equal slots, so
``sum(x)``, ``avg(x)`` and ``count(x)`` together need one total and one count.
"""

from __future__ import annotations

from math import isfinite
from typing import TYPE_CHECKING, Final

from exdbsql.engine.query.codegen.module import MOST_LOOPS, Frame, indented, nested_loops
from exdbsql.engine.query.codegen.scans import key_of
from exdbsql.engine.query.codegen.yield_points import YIELD_CLAUSE, with_yield_points
from exdbsql.engine.query.functions.aggregates import find_aggregate
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Aggregate, AggregateCall, provided_rels
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.schema.types.sql_types import NUMERIC

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.streams import StreamCompiler

_SLOTS: Final = {
    "count": ("0", "{slot} += 1"),
    "total": ("0", "{slot} += {value}"),
    "float": ("0.0", "{slot} = {slot} + {value} if {isfinite}({slot} + {value}) else sum_float(({slot}, {value}))"),
    "min": ("None", "if {slot} is None or {value} < {slot}: {slot} = {value}"),
    "max": ("None", "if {slot} is None or {value} > {slot}: {slot} = {value}"),
    "set": ("set()", "{slot}.add({value})"),
}
"""For each kind of slot, its initial value and the line that adds a value to it."""

_RESULTS: Final = {
    "len({0})": ("{0}", "count"),
    "sum_bigint({0})": ("(sum_bigint(({0},)) if {1} else None)", "total", "any"),
    "sum_numeric({0})": ("(exact_sum({0}) if {1} else None)", "total", "any"),
    "avg_numeric({0})": ("(numeric_divide(exact_sum({0}), {1}) if {1} else None)", "total", "count"),
    "sum_float({0})": ("({0} if {1} else None)", "float", "any"),
    "avg_float({0})": ("({0} / {1} if {1} else None)", "float", "count"),
    "min_value({0})": ("{0}", "min"),
    "max_value({0})": ("{0}", "max"),
    "bool_and({0})": ("{0}", "min"),
    "bool_or({0})": ("{0}", "max"),
}
"""By the template of an aggregate over a list: its result, and the slots that this reads.

``any`` is a count that only tells whether there was a value.
"""


def can_accumulate(call: AggregateCall) -> bool:
    """Whether an aggregate has a running state. The others need the list of their values."""
    return not (call.template or call.machine or call.order) and _template(call) in _RESULTS


def _template(call: AggregateCall) -> str:
    function = find_aggregate(call.name, call.args[0].type if call.args else None)
    return function.template if function else ""


class Accumulators:
    """Generates one Aggregate. `frame` has the variables of its input.

    A group takes its `dependent` keys from its first row, and does not hash them.
    """

    def __init__(self, streams: StreamCompiler, plan: Aggregate, dependent: set[Expr], frame: Frame) -> None:
        self._module, self._streams, self._plan, self._frame = streams.module, streams, plan, frame
        self._compiler = streams.expressions(frame)
        self._dependent = dependent
        self._state = self._module.name("state")
        self._initial: dict[str, str] = {}
        self._inputs: dict[tuple[Expr | None, Expr | None, int], dict[str, str]] = {}
        """The slots by kind, for each FILTER and argument. The number separates volatile calls."""

    def rows(self, clauses: list[str]) -> str:
        """The variable of the list of groups, given the clauses of the input."""
        frame = self._frame
        if len(clauses) > MOST_LOOPS:
            bound = ", ".join(frame.columns.values() or [frame.env[rel] for rel in provided_rels(self._plan.child)])
            clauses = [f"for ({bound}) in (({bound}) {self._streams.joined(clauses)})"]
        results = [self._result(call, number) for number, call in enumerate(self._plan.calls, 1)]
        steps = [line for (test, arg, _), slots in self._inputs.items() for line in self._steps(test, arg, slots)]
        if self._plan.keys:
            return self._by_keys(with_yield_points(clauses), steps, results)
        frame.lines += [f"{slot} = {value}" for slot, value in self._initial.items()]
        frame.lines += nested_loops(with_yield_points(clauses), steps)
        return frame.assign("grouped", f"[({', '.join(results)},)]")

    def _by_keys(self, clauses: list[str], steps: list[str], results: list[str]) -> str:
        frame, state, key = self._frame, self._state, self._module.name("key")
        hashed = [one for one in self._plan.keys if one not in self._dependent]
        parts = iter([key] if len(hashed) == 1 else [f"{key}[{at}]" for at in range(len(hashed))])
        keys = [self._slot(self._compiler.value(k)) if k in self._dependent else next(parts) for k in self._plan.keys]
        code, initial = key_of(hashed, self._compiler), f"[{', '.join(self._initial.values())}]"
        if self._dependent:
            groups = frame.assign("groups", "{}")
            find = [f"if ({state} := {groups}.get({key} := {code})) is None: {state} = {groups}[{key}] = {initial}"]
        else:
            groups = frame.assign("groups", f"defaultdict(lambda: {initial})")
            find = [f"{state} = {groups}[{code}]"]
        frame.lines += nested_loops(clauses, find + steps)
        values = ", ".join(keys + results)
        return frame.assign("grouped", f"[({values},) for {key}, {state} in {groups}.items() {YIELD_CLAUSE}]")

    def _slot(self, initial: str) -> str:
        slot = f"{self._state}[{len(self._initial)}]" if self._plan.keys else self._module.name("running")
        self._initial[slot] = initial
        return slot

    def _result(self, call: AggregateCall, number: int) -> str:
        if any(one.type is not None and one.type.name == NUMERIC.name for one in (call, *call.args)):
            self._module.numeric = True
        template, *kinds = _RESULTS[_template(call)]
        if call.distinct:
            template, kinds = _template(call).format("{0}" if call.name == "count" else "list({0})"), ["set"]
        return template.format(*[self._shared(call, kind, 0 if gives_the_same(call) else number) for kind in kinds])

    def _shared(self, call: AggregateCall, kind: str, number: int) -> str:
        """The slot of a kind for the input of a call."""
        arg = call.args[0] if call.args else None
        if kind in ("count", "any") and not (number or (arg and arg.nullable)):
            arg = None
        if kind == "any":
            if self._plan.keys and arg is None and call.condition is None:
                return "True"
            kind = "count"
        slots = self._inputs.setdefault((call.condition, arg, number), {})
        if kind not in slots:
            slots[kind] = self._slot(_SLOTS[kind][0])
        return slots[kind]

    def _steps(self, condition: Expr | None, arg: Expr | None, slots: dict[str, str]) -> list[str]:
        """The lines that add one row to the slots of an input."""
        value, first = "" if arg is None else self._compiler.value(arg), []
        if arg is not None and not value.isidentifier() and (arg.nullable or [*slots] not in (["total"], ["set"])):
            code, value = value, self._module.name("value")
            first = [f"{value} = {code}"]
        names = {"value": value, "isfinite": self._module.bind("isfinite", isfinite) if "float" in slots else ""}
        lines = [_SLOTS[kind][1].format(slot=slot, **names) for kind, slot in slots.items()]
        lines = first + ([f"if {value} is not None:", *indented(lines)] if arg and arg.nullable else lines)
        return lines if condition is None else [f"if {self._compiler.true(condition)}:", *indented(lines)]
