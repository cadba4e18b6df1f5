"""Generates code for window functions: one `Windowed` per partitioning and order, and one list per call.

A plain table scan is processed as column lists. Other inputs are materialized first.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.aggregates import list_template, null_tested
from exdbsql.engine.query.codegen.column_scan import MOST_COLUMNS, column_lists, column_scan, enter
from exdbsql.engine.query.codegen.harmless import is_harmless
from exdbsql.engine.query.codegen.index_reads import key_of
from exdbsql.engine.query.codegen.module import Frame, Module, indented, only_loop
from exdbsql.engine.query.codegen.routine_calls import aggregate_function
from exdbsql.engine.query.codegen.yield_points import YIELD_CLAUSE
from exdbsql.engine.query.functions.user_aggregates import UserAggregateRunner
from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr, Param
from exdbsql.engine.query.ir.plan import (
    AggregateCall,
    FrameBound,
    Plan,
    Scan,
    SortKey,
    Window,
    WindowCall,
    WindowSpec,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.library.growing_aggregates import GROWING, Growing
from exdbsql.engine.query.rules.ordering.window_order import lookahead
from exdbsql.engine.query.runtime.ordered_rows import growing_prefixes
from exdbsql.engine.query.runtime.spilling.hashing import by_partition
from exdbsql.schema.types.sql_types import NUMERIC

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.streams import StreamCompiler

_OF_FRAMES = ("first_value", "last_value", "nth_value")
_OF_OTHER_ROWS = ("lag", "lead")


class WindowCompiler:
    """Compiles the Window nodes of one module."""

    def __init__(self, module: Module, streams: StreamCompiler) -> None:
        self.module = module
        self.streams = streams

    def stream(self, plan: Window, frame: Frame) -> list[str]:
        """Clauses that walk over the rows of the child, and one tuple of the functions' values for each."""
        if plan.presorted:
            return self._on_demand(plan, frame)
        if plan in self.module.pipelined:
            return self._numbered(plan, frame)
        if self.streams.rows.spilling.applies(plan.child) and (keys := _common_partition(plan)):
            return self._by_partition(plan, keys, frame)
        streams = self.streams
        clauses, pattern = streams.stream(plan.child, frame), streams.pattern(plan.child, frame)
        row = f"({pattern})" if "," in pattern else pattern or "_"
        if not (rows := only_loop(clauses, pattern or "_")):
            rows = frame.assign("window_rows", f"[{row if pattern else None} {streams.joined(clauses)}]")
        columns = self._columns(plan, _Source(streams, frame, f"for {row} in {rows}", rows))
        return [f"for {row}, {streams.variable(plan.rel, 'window', frame)} in zip({rows}, zip({', '.join(columns)}))"]

    def _by_partition(self, plan: Window, keys: Sequence[Expr], frame: Frame) -> list[str]:
        """Clauses that compute the functions for a few values of `keys` at a time."""
        module, streams = self.module, self.streams
        clauses = streams.stream(plan.child, frame, once=True)
        row, name, rows = f"({streams.pattern(plan.child, frame)})", module.name("windows"), module.name("partition")
        pairs = f"(({key_of(keys, streams.expressions(frame))}, {row}) {streams.joined(clauses)})"
        source = _Source(streams, body := Frame(module, [], frame.env), f"for {row} in {rows}", rows)
        frame.define(name, [rows], body, f"zip({', '.join(self._columns(plan, source))})")
        results = frame.assign("results", streams.rows.spilling.call(by_partition, pairs, name))
        return [f"for {row}, {streams.variable(plan.rel, 'window', frame)} in iter({results})"]

    def _numbered(self, plan: Window, frame: Frame) -> list[str]:
        """Clauses that compute ``row_number() OVER ()`` as the rows pass."""
        module, streams = self.module, self.streams
        streams.scans.expect_first(plan.child, str(module.pipelined.first_rows(plan)))
        clauses = streams.stream(plan.child, frame)
        row, name = f"({streams.pattern(plan.child, frame)})", module.name("numbered")
        numbers = f"{module.bind('count_from', count)}(1), " * len(plan.calls)
        frame.define(name, [], Frame(module), f"zip(({row} {streams.joined(clauses)}), zip({numbers}))")
        return [f"for {row}, {streams.variable(plan.rel, 'window', frame)} in {name}()"]

    def _on_demand(self, plan: Window, frame: Frame) -> list[str]:
        """Clauses over a generator that computes the functions for ever longer prefixes of an ordered input."""
        module, streams, compiler = self.module, self.streams, self.streams.expressions(frame)
        clauses = streams.stream(plan.child, frame)
        row, target = f"({streams.pattern(plan.child, frame)})", streams.variable(plan.rel, "window", frame)
        pairs = f"(({key_of(plan.presorted, compiler)}, {row}) {streams.joined(clauses)})"
        offsets = [compiler.value(offset) for call in plan.calls for offset in lookahead(call) or ()]
        prefixes = f"{module.bind('growing_prefixes', growing_prefixes)}({', '.join([pairs, *offsets])})"
        name, rows, start, stop = map(module.name, ("windows", "prefix", "start", "stop"))
        body = Frame(module, [], frame.env)
        source = _Source(streams, body, f"for {row} in {rows}", rows)
        results = body.assign("results", f"list(zip({', '.join(self._columns(plan, source))}))[{start}:{stop}]")
        body.add(f"yield from zip({rows}[{start}:{stop}], {results})")
        if plan.run_condition is not None:
            body.add(f"if not all({compiler.true(plan.run_condition)} for {target} in {results}): break")
        loop = [f"for {rows}, {start}, {stop} in {prefixes}:", *indented(body.lines)]
        frame.define(name, [], Frame(module, loop), "None")
        return [f"for {row}, {target} in {name}()"]

    def over_columns(self, plan: Window, wanted: Sequence[Expr], frame: Frame) -> str | None:
        """Source of the output rows, if `wanted` needs only columns of a whole table and values of the functions."""
        found = column_scan(self.module, plan.child, (*wanted, plan.calls), MOST_COLUMNS + len(plan.calls))
        if found is None or found.scan.filters:
            return None
        if any(isinstance(part, Plan) and plan.rel in used_rels(part) for part in walk(tuple(wanted))):
            return None  # A subquery takes whole rows.
        inner = Frame(self.module, frame.lines, dict(frame.env), dict(frame.columns))
        (loop,), variables = enter(found, inner)
        stored = column_lists(found, inner)
        source = _Source(self.streams, inner, loop, stored[0])
        source.lists.update(zip(variables, stored, strict=True))
        keys = [(found.scan.rel, at) for at in found.positions]
        used = {(e.rel, e.index) for e in walk(tuple(wanted)) if isinstance(e, Column)}
        lists = {key: name for key, name in zip(keys, stored, strict=True) if key in used}
        for i, name in enumerate(self._columns(plan, source)):
            if (plan.rel, i) in used or not used:
                lists[plan.rel, i] = name
        return self._projected(lists, wanted, frame)

    def _projected(self, lists: dict[tuple[int, int], str], wanted: Sequence[Expr], frame: Frame) -> str:
        """Source of the output rows, given the variables of lists by the relation and position of their column."""
        bare = [lists[e.rel, e.index] for e in wanted if isinstance(e, Column) and (e.rel, e.index) in lists]
        if len(bare) == len(wanted):
            return f"list(zip({', '.join(bare)}))"
        variables = {key: self.module.name("value") for key in lists}
        inner = Frame(self.module, frame.lines, dict(frame.env), frame.columns | variables)
        loop = f"for {', '.join(variables.values())}, in zip({', '.join(lists.values())})"
        return f"[{self.streams.rows.tuple_of(wanted, inner)} {self.streams.joined([loop])}]"

    def _columns(self, plan: Window, source: _Source) -> list[str]:
        """The variables of the lists of the functions' values."""
        made: dict[tuple[tuple[Expr, ...], tuple[SortKey, ...]], _Ordering] = {}
        columns = []
        for call in plan.calls:
            key = (call.spec.partition, call.spec.order)
            if key not in made:
                made[key] = _Ordering(self, call.spec, source, plan.child)
            columns.append(made[key].column(call))
        return columns


class _Source:
    """The rows below a window, and how to get lists of values over them.

    Attributes:
        loop: the clause that walks over the rows.
        size: source of their number, which is the length of the list `rows`.
        lists: the variables of the lists that exist, by the source of their values.
    """

    def __init__(self, streams: StreamCompiler, frame: Frame, loop: str, rows: str) -> None:
        self.frame, self.expressions = frame, streams.expressions(frame)
        self.loop, self.size = loop, f"len({rows})"
        self.lists: dict[str, str] = {}

    def values(self, expr: Expr) -> str:
        """The variable of the list of an expression's values."""
        wish = "arguments" if isinstance(expr, (Param, Const)) else expr.name if isinstance(expr, Column) else "values"
        return self.made(self.expressions.value(expr), wish, expr)

    def made(self, code: str, wish: str, *parts: object) -> str:
        """The variable of the list of what source of an expression gives for each row; the same list where `parts`, what it is of, allow."""
        found = self.lists.get(code) if is_harmless(parts) else None
        if found is None:
            found = self.lists[code] = self.frame.assign(wish, f"[{code} {self.loop} {YIELD_CLAUSE}]")
        return found


class _Ordering:
    """The partitions of one PARTITION BY and ORDER BY."""

    def __init__(self, compiler: WindowCompiler, spec: WindowSpec, source: _Source, child: Plan) -> None:
        self.module = compiler.module
        self.source = source
        self.frame = source.frame
        self.expressions = source.expressions
        keys = [f"SortColumn({source.values(k.expr)}, {_flags(k)})" for k in spec.order]
        arguments = [source.size, self._partition(spec.partition)]
        if keys:
            arguments.append(f"({', '.join(keys)},)")
        if self._is_distinct(spec, child):
            arguments.append("distinct=True")
        self.name = self.frame.assign("windowed", f"Windowed({', '.join(arguments)})")

    def _partition(self, partition: tuple[Expr, ...]) -> str:
        if not partition:
            return "None"
        if len(partition) == 1:
            return self.source.values(partition[0])
        return self.source.made(f"({', '.join(self.expressions.value(e) for e in partition)})", "partition", partition)

    def _is_distinct(self, spec: WindowSpec, child: Plan) -> bool:
        """Whether what the rows are parted and ordered by has a key of the table whose rows they are."""
        if not isinstance(child, Scan) or self.module.is_partitioned(child.table):  # Its leaves may lack the key.
            return False
        keys = (*spec.partition, *(k.expr for k in spec.order))
        columns = {e.index for e in keys if isinstance(e, Column) and e.rel == child.rel}
        primary = self.module.database.table(child.table).definition.key_positions
        return bool(primary) and columns.issuperset(primary)

    def column(self, call: WindowCall) -> str:
        """The variable of the list of values of one call."""
        if call.name in _OF_OTHER_ROWS and not all(map(gives_the_same, call.args[2:])):
            return self._with_volatile_default(call)
        return self.frame.assign(call.name, f"{self.name}.{self._call(call)}")

    def _with_volatile_default(self, call: WindowCall) -> str:
        """``lag`` or ``lead``. Ellipsis marks the rows that need the default, and only they evaluate it."""
        values, offsets = map(self.source.values, call.args[:2])
        marked = f"{self.name}.{call.name}({values}, {offsets}, [...] * {self.source.size})"
        found, one = self.frame.assign("marked", f"iter({marked})"), self.module.name("value")
        code = f"({self.expressions.value(call.args[2])}) if {one} is ... else {one}"
        return self.frame.assign(call.name, f"[{code} {self.source.loop} {YIELD_CLAUSE} for {one} in [next({found})]]")

    def _call(self, call: WindowCall) -> str:
        if call.aggregate is not None:
            return self._aggregate(call, call.aggregate)
        if call.name in _OF_OTHER_ROWS and all(map(_is_fixed, call.args[1:])):
            return self._shifted(call)
        arguments = [self.source.values(a) for a in call.args]
        if call.name in _OF_FRAMES:
            arguments.append(self._frame(call.spec))
        return f"{call.name}({', '.join(arguments)})"

    def _shifted(self, call: WindowCall) -> str:
        value, *rest = call.args
        distance, *default = [self.expressions.value(a) for a in rest] or ["1"]
        if call.name == "lead":
            distance = f"None if {distance} is None else -{distance}" if rest and rest[0].nullable else f"-{distance}"
        return f"shifted({', '.join([self.source.values(value), distance, *default])})"

    # aggregates

    def _aggregate(self, call: WindowCall, aggregate: AggregateCall) -> str:
        if any(a.known_type.name == NUMERIC.name for a in aggregate.args):
            self.module.numeric = True
        template = list_template(aggregate, self.expressions)
        direct = [self.expressions.value(d) for d in aggregate.direct]
        kind = "count" if aggregate.name == "count" else template.partition("(")[0]
        if ", True)" in template:
            kind += "_population"
        holes = aggregate.condition is not None or any(a.nullable for a in aggregate.args)
        arguments = [
            self.source.made(self._value(aggregate), "values", aggregate.args, aggregate.condition),
            self._frame(call.spec),
            self.module.constant(kind),
            f"lambda values: {self.module.fill(template, ['values', *direct], aggregate.names)}",
            str(aggregate.nulls == "keep"),
            str(holes),
            *self._moving(kind, aggregate),
        ]
        return f"aggregate({', '.join(arguments)})"

    def _moving(self, kind: str, aggregate: AggregateCall) -> list[str]:
        """What goes on from one frame to the next, where there is such a thing."""
        if aggregate.machine is not None:
            return [aggregate_function(self.expressions, aggregate)]
        own = next((one for _, one in aggregate.names if isinstance(one, (UserAggregateRunner, Growing))), None)
        moving = own or GROWING.get(aggregate.name) or GROWING.get(kind)
        return [] if moving is None else [self.module.bind(f"moving_{aggregate.name}", moving)]

    def _value(self, call: AggregateCall) -> str:
        if not call.args:
            value = "1"
        elif len(call.args) == 1:
            value = self.expressions.value(call.args[0])
        else:
            codes = [self.expressions.value(a) for a in call.args]
            value = f"({', '.join(codes)})"
            tested = null_tested(call)
            if tested and not gives_the_same(call.args):
                name = self.module.temporary()
                tests = " and ".join(f"{name}[{i}] is not None" for i in tested)
                value = f"({name} if ({name} := {value}) and {tests} else None)"
            elif tested:
                value = f"(None if {' or '.join(f'{codes[i]} is None' for i in tested)} else {value})"
        if call.condition is None:
            return value
        return f"({value} if {self.expressions.true(call.condition)} else SKIPPED)"

    # frames

    def _frame(self, spec: WindowSpec) -> str:
        frame = spec.frame
        if frame is None:
            return "RUNNING_FRAME" if spec.order else "WHOLE_PARTITION"
        if frame.mode == "range" and "offset" in (frame.start.kind, frame.end.kind):
            start, end = self._range_bound(frame.start, "starting"), self._range_bound(frame.end, "ending")
        else:
            start, end = self._distance(frame.start, "starting"), self._distance(frame.end, "ending")
        return f"WindowFrame({self.module.constant(frame.mode)}, {start}, {end}, {self.module.constant(frame.exclude)})"

    def _distance(self, bound: FrameBound, which: str) -> str:
        if bound.kind == "unbounded":
            return "None"
        return "0" if bound.kind == "current" else self._offset(bound, which)

    def _range_bound(self, bound: FrameBound, which: str) -> str:
        return f"({self.module.constant(bound.kind)}, {self._offset(bound, which) if bound.kind == 'offset' else None})"

    def _offset(self, bound: FrameBound, which: str) -> str:
        assert bound.offset is not None
        value = f"window_offset_of({self.expressions.value(bound.offset)}, {self.module.constant(which)})"
        return self.frame.assign("distance", f"-{value}" if bound.before else value)


def _flags(key: SortKey) -> str:
    return f"{key.descending}, {key.nulls_first}, {key.expr.nullable}"


def _is_fixed(expr: Expr) -> bool:
    """Whether an expression has one value for the whole statement."""
    return all(isinstance(p, (Param, Const)) or (isinstance(p, Call) and p.name == "cast") for p in walk(expr))


def _common_partition(plan: Window) -> list[Expr]:
    """The expressions that every PARTITION BY of a node has, and that may be evaluated twice."""
    first, *others = [call.spec.partition for call in plan.calls]
    return [key for key in first if gives_the_same(key) and all(key in other for other in others)]
