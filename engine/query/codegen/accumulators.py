"""Generates aggregates that keep a running state for each group, and hold none of their input rows.

The state is a few slots: local variables for a single group, or else the items of a list. Calls share equal slots, so
``sum(x)``, ``avg(x)`` and ``count(x)`` together need one total and one count.

Aggregates of one expression over a columnar scan add a list of values at a time, because those loops run in C.
"""

from __future__ import annotations

from math import isfinite
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.engine.query.codegen.index_reads import key_of
from exdbsql.engine.query.codegen.module import MOST_LOOPS, Frame, append_to_lists, indented, key_parts, nested_loops
from exdbsql.engine.query.codegen.yield_points import YIELD_CLAUSE, with_yield_points
from exdbsql.engine.query.functions.aggregates import find_aggregate
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Aggregate, AggregateCall, provided_rels
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.runtime.aggregation import grouped_batches
from exdbsql.engine.query.runtime.running_states import PENDING_VALUES, FloatSpread, IntervalSum, NumericSpread, RealSum
from exdbsql.engine.query.runtime.spilling.hashing import DistinctValues
from exdbsql.schema.types.sql_types import NUMERIC

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.streams import StreamCompiler


class _Slot(NamedTuple):
    """Source of the initial value of a slot, and of the lines that add one value or a nonempty list to it."""

    initial: str
    add_one: str
    add_list: str


class GroupCode(NamedTuple):
    """The lines that add one row to its group, and source of the list of groups after the last row."""

    steps: list[str]
    groups: str


_STATES: Final = {
    "real": RealSum,
    "interval": IntervalSum,
    "numeric spread": NumericSpread,
    "float spread": FloatSpread,
}
_APPEND: Final = f"{{0}}.append({{1}}) if len({{0}}) < {PENDING_VALUES} else {{0}}.add(({{1}},))"
_SLOTS: Final = {
    "count": _Slot("0", "{0} += 1", "{0} += len({1})"),
    "total": _Slot("0", "{0} += {1}", "{0} += sum({1})"),
    "float": _Slot(
        "-0.0", "{0} = {0} + {1} if {isfinite}({0} + {1}) else sum_float(({1},), {0})", "{0} = sum_float({1}, {0})"
    ),
    **{
        name: _Slot(
            "None",
            f"if {{0}} is None or not {{0}} {beats} {{1}}: {{0}} = {{1}}",
            f"{{0}} = {name}(reversed({{1}}) if {{0}} is None else ({name}(reversed({{1}})), {{0}}))",
        )
        for name, beats in (("min", "<"), ("max", ">"))
    },
    "set": _Slot("set()", "{0}.add({1})", "{0}.update({1})"),
    **dict.fromkeys(_STATES, _Slot("{state}()", _APPEND, "{0}.add({1})")),
}

_RESULTS: Final = {
    "len({0})": ("{0}", "count"),
    "sum_bigint({0})": ("({0} if {1} else None)", "total", "any"),
    "sum_numeric({0})": ("(exact_sum({0}) if {1} else None)", "total", "any"),
    "avg_numeric({0})": ("(numeric_divide(exact_sum({0}), {1}) if {1} else None)", "total", "count"),
    "sum_float({0})": ("({0} if {1} else None)", "float", "any"),
    "avg_float({0})": ("(({0} or 0.0) / {1} if {1} else None)", "float", "count"),
    "min_value({0})": ("{0}", "min"),
    "max_value({0})": ("{0}", "max"),
    "bool_and({0})": ("{0}", "min"),
    "bool_or({0})": ("{0}", "max"),
    "sum_real({0})": ("{0}.total()", "real"),
    "sum_interval({0})": ("{0}.total()", "interval"),
    "avg_interval({0})": ("{0}.mean()", "interval"),
    **{
        f"{name}_{kind}({arguments})": (f"{{0}}.variance(population={population}, root={root})", f"{kind} spread")
        for name, root in (("variance", False), ("stddev", True))
        for arguments, population in (("{0}", False), ("{0}, True", True))
        for kind in ("numeric", "float")
    },
}
"""By the template of an aggregate over a list: its result, and the slots that this reads.

``any`` is a count that only tells whether there was a value.
"""


def can_accumulate(call: AggregateCall) -> bool:
    """Whether an aggregate has a running state. The others need the list of their values."""
    if call.template or call.machine or call.order or (result := _RESULTS.get(built_in_template(call))) is None:
        return False
    return not (call.distinct and result[1] in _STATES)


def built_in_template(call: AggregateCall) -> str:
    """The template of a basic aggregate over a list, or "" for another aggregate."""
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
        self._results = [self._result(call, number) for number, call in enumerate(plan.calls, 1)]
        self._hashed = [one for one in plan.keys if one not in dependent]

    def rows(self, clauses: list[str]) -> str:
        """The variable of the list of groups, given the clauses of the input."""
        frame = self._frame
        if len(clauses) > MOST_LOOPS:
            bound = ", ".join(frame.columns.values() or [frame.env[rel] for rel in provided_rels(self._plan.child)])
            clauses = [f"for ({bound}) in (({bound}) {self._streams.joined(clauses)})"]
        return self._loop(with_yield_points(clauses), self.start())

    def start(self) -> GroupCode:
        """Add the lines that make the empty states. The caller writes the loop over the input."""
        steps = [line for (test, arg, _), slots in self._inputs.items() for line in self._steps(test, arg, slots)]
        return self._groups(key_of(self._hashed, self._compiler), steps)

    def rows_in_batches(self, clauses: list[str], columns: list[str], arg: Expr | None) -> str:
        """Like `rows`, for clauses over the lists in `columns`. No call has a FILTER or another argument than `arg`."""
        module = self._module
        fill, lists, key, values = map(module.name, ("fill", "lists", "key", "values"))
        value = "None" if arg is None else self._compiler.value(arg)
        if self._hashed:
            body = append_to_lists(module, clauses, lists, key_of(self._hashed, self._compiler), value)
        else:
            body = [f"{lists}[None] = [{value} {self._streams.joined(clauses)}]"]
        self._frame.define(fill, [lists, *columns], Frame(module, body), "None")
        of_rows, of_values = list[str](), list[str]()
        for (_, one, _), slots in self._inputs.items():
            lines = of_values if one and one.nullable else of_rows
            lines += [_SLOTS[kind].add_list.format(slot, values) for kind, slot in slots.items()]
        if of_values:
            of_rows += [f"if {values} := [value for value in {values} if value is not None]:", *indented(of_values)]
        batches = f"{module.bind('grouped_batches', grouped_batches)}({fill}, {', '.join(columns)})"
        return self._loop(
            [f"for {key}, {values} in {batches}", f"if {values}", YIELD_CLAUSE], self._groups(key, of_rows)
        )

    def _loop(self, clauses: list[str], code: GroupCode) -> str:
        self._frame.lines += nested_loops(clauses, code.steps)
        return self._frame.assign("grouped", code.groups)

    def _groups(self, code: str, steps: list[str]) -> GroupCode:
        """Run `steps` on the state of the group whose key `code` computes."""
        frame, state, hashed, key = self._frame, self._state, self._hashed, self._module.name("key")
        if not hashed:
            frame.lines += [f"{slot} = {value}" for slot, value in self._initial.items()]
            return GroupCode(steps, f"[({', '.join(self._results)},)]")
        parts = iter(key_parts(key, len(hashed)))
        keys = [self._slot(self._compiler.value(k)) if k in self._dependent else next(parts) for k in self._plan.keys]
        initial = f"[{', '.join(self._initial.values())}]"
        if self._dependent:
            groups = frame.assign("groups", "{}")
            find = [f"if ({state} := {groups}.get({key} := {code})) is None: {state} = {groups}[{key}] = {initial}"]
        else:
            groups = frame.assign(
                "groups", f"defaultdict(lambda: {initial})" if "(" in initial else f"defaultdict({initial}.copy)"
            )
            find = [f"{state} = {groups}[{code}]"]
        values = ", ".join(keys + self._results)
        return GroupCode(find + steps, f"[({values},) for {key}, {state} in {groups}.items() {YIELD_CLAUSE}]")

    def _slot(self, initial: str) -> str:
        slot = f"{self._state}[{len(self._initial)}]" if self._plan.keys else self._module.name("running")
        self._initial[slot] = initial
        return slot

    def _result(self, call: AggregateCall, number: int) -> str:
        if NUMERIC.name in (call.type.name, *(arg.known_type.name for arg in call.args)):
            self._module.numeric = True
        template, *kinds = _RESULTS[built_in_template(call)]
        if call.distinct:
            template, kinds = built_in_template(call).format("{0}" if call.name == "count" else "list({0})"), ["set"]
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
        if kind == "set" and kind not in slots and self._module.spills:
            slots[kind] = self._slot(self._streams.rows.spilling.call(DistinctValues))
        elif kind not in slots:
            state = self._module.bind("RunningState", _STATES[kind]) if kind in _STATES else ""
            slots[kind] = self._slot(_SLOTS[kind].initial.format(state=state))
        return slots[kind]

    def _steps(self, condition: Expr | None, arg: Expr | None, slots: dict[str, str]) -> list[str]:
        """The lines that add one row to the slots of an input."""
        value, first = "" if arg is None else self._compiler.value(arg), []
        if arg is not None and not value.isidentifier() and (arg.nullable or [*slots] not in (["total"], ["set"])):
            code, value = value, self._module.name("value")
            first = [f"{value} = {code}"]
        test = self._module.bind("isfinite", isfinite) if "float" in slots else ""
        lines = [_SLOTS[kind].add_one.format(slot, value, isfinite=test) for kind, slot in slots.items()]
        lines = first + ([f"if {value} is not None:", *indented(lines)] if arg and arg.nullable else lines)
        return lines if condition is None else [f"if {self._compiler.true(condition)}:", *indented(lines)]
