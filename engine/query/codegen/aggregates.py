"""Generates code for grouping.

Counts, sums, averages, variances and extremes keep a running state (`accumulators`). If another aggregate needs all
its values, each group is a list, and each aggregate is one call that loops over it.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import chain, groupby, takewhile
from typing import TYPE_CHECKING, Final

from exdbsql.engine.query.codegen.accumulators import Accumulators, built_in_template, can_accumulate
from exdbsql.engine.query.codegen.column_scan import ColumnScan, column_lists, column_scan, enter
from exdbsql.engine.query.codegen.deferral import only_if
from exdbsql.engine.query.codegen.fixed_point import FixedPoint
from exdbsql.engine.query.codegen.index_reads import key_of
from exdbsql.engine.query.codegen.module import (
    MOST_LOOPS,
    Frame,
    Module,
    append_to_lists,
    indented,
    key_parts,
    nested_loops,
    only_loop,
)
from exdbsql.engine.query.codegen.routine_calls import aggregate_function
from exdbsql.engine.query.codegen.yield_points import YIELD_CLAUSE, with_yield_points
from exdbsql.engine.query.ir.expressions import Column, Const, Expr, Param
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    AggregateCall,
    Scan,
    SortKey,
    holds_plan,
    leading_scan,
    provided_rels,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import differs_per_call, gives_the_same
from exdbsql.engine.query.rules.costing.estimates import scans_by_rel
from exdbsql.engine.query.runtime.spilling.hashing import partitions, partitions_of_keys
from exdbsql.engine.txn.reading.table_scan import TableScan
from exdbsql.schema.types.sql_types import NUMERIC

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
    from exdbsql.engine.query.codegen.streams import StreamCompiler

_STATE_BYTES: Final = 120
"""The memory of one running aggregate of one group, with its result."""


class AggregateCompiler:
    """Compiles the Aggregate nodes of one module."""

    def __init__(self, module: Module, streams: StreamCompiler) -> None:
        self.module = module
        self.streams = streams

    def rows(self, plan: Aggregate, frame: Frame) -> str:
        """Source of the groups: tuples of the keys and the aggregates. They are a list, unless they come in parts."""
        if not plan.keys and not plan.calls:  # The one group does not depend on the rows.
            return "[()]"
        inner = Frame(self.module, frame.lines, dict(frame.env))
        if plan.per_row:
            return self._per_row(plan, frame, inner)
        if plan.presorted:
            return self._per_run(plan, frame, inner)
        count = None
        if is_row_count(plan):
            count = f"{self.module.reader}.count({self.module.store(plan.child.table)})"  # type: ignore[attr-defined]  # a Scan
        elif plan.calls and not plan.keys and all(map(_is_plain_count, plan.calls)):
            count = self.streams.scans.count(plan.child, inner)
        if count is not None:
            return frame.assign("grouped", f"[({f'{count}, ' * len(plan.calls)})]")
        if plan.keys and self.streams.rows.spilling.applies(plan.child):
            return self._per_partition(plan, frame, inner)
        if found := self._large_column_scan(plan, frame):
            return self._cached_or_in_batches(plan, found, frame, inner)
        return self._hashed(plan, frame, inner)

    def _large_column_scan(self, plan: Aggregate, frame: Frame) -> ColumnScan | None:
        """The columnar scan of a large table below running aggregates that are computed once."""
        scan, parts = plan.child, (plan.keys, plan.calls)
        if not isinstance(scan, Scan) or scan.access is not None or not self.streams.scans.may_use_batches(scan.table):
            return None
        if frame.lines is not self.module.root.lines or holds_plan((*parts, scan.filters)):
            return None
        fixed = FixedPoint.of(self, plan, frame)
        found = column_scan(self.module, scan, parts) if fixed is None else fixed.found
        return found if all(map(can_accumulate, plan.calls)) else None

    def _cached_or_in_batches(self, plan: Aggregate, found: ColumnScan, frame: Frame, inner: Frame) -> str:
        """Group the cached columns if the table has them at run time, or else batches of its rows."""
        module, scan = self.module, found.scan
        store, grouped = module.store(scan.table), module.name("grouped")
        lists = frame.assign("cached", f"txn.cached_lists({store}, {', '.join(map(str, found.positions))})")
        with only_if(f"{lists} is not None", frame):
            column_lists(found, frame, lists)
            frame.add(f"{grouped} = {self._hashed(plan, frame, inner)}")
        with only_if(f"{lists} is None", frame):
            inner = Frame(module, frame.lines, dict(frame.env))
            rows = f"{module.bind('TableScan', TableScan)}(txn, {store})"
            clauses = [f"for {self.streams.variable(scan.rel, scan.alias, inner)} in {rows}"]
            clauses += self.streams.conditions(scan.filters, inner)
            frame.add(f"{grouped} = {self._accumulated(plan, set(), clauses, inner)}")
        return grouped

    def _hashed(self, plan: Aggregate, frame: Frame, inner: Frame) -> str:
        fixed = FixedPoint.of(self, plan, frame)
        if fixed is None:
            return self._general(plan, frame, inner)
        others = Frame(self.module, [], dict(frame.env))
        return fixed.rows(others, self._general(plan, others, others))

    def _general(self, plan: Aggregate, frame: Frame, inner: Frame) -> str:
        found = column_scan(self.module, plan.child, (plan.keys, plan.calls))
        if found is None:
            clauses = self.streams.stream(plan.child, inner, once=True)
            pattern = self.streams.pattern(plan.child, inner) or "_"
        else:
            if (
                not plan.keys
                and not found.scan.filters
                and not used_rels(plan)
                and all(map(_reads_whole_column, plan.calls))
            ):
                return self._column_totals(plan, found, inner)
            clauses, pattern = self._column_stream(plan, found, inner)
            if _suits_batches(plan, found):
                totals = Accumulators(self.streams, plan, set(), inner)
                return totals.rows_in_batches(clauses, column_lists(found, inner), _only_argument(plan.calls))
        return self._grouped(plan, clauses, pattern, frame, inner)

    def _column_totals(self, plan: Aggregate, found: ColumnScan, frame: Frame) -> str:
        """The one group of a whole table. Each aggregate loops over a cached column in C."""
        lists = dict(zip(found.positions, column_lists(found, frame), strict=True))
        codes = []
        for call in plan.calls:
            at = next((arg.index for arg in call.args if isinstance(arg, Column)), found.positions[0])
            codes.append(self.call(call, lists[at], self.module.name("value"), frame))
        return frame.assign("grouped", f"[({', '.join(codes)},)]")

    def _per_row(self, plan: Aggregate, frame: Frame, inner: Frame) -> str:
        """The call of a generator that groups the rows of the join for one row of the leading scan at a time."""
        scan = leading_scan(plan.child)
        assert scan is not None
        clauses = self.streams.stream(plan.child, inner)
        row = next(at for at, clause in enumerate(clauses) if clause.startswith(f"for {inner.env[scan.rel]} in "))
        filters = list(takewhile(lambda clause: clause.startswith("if "), clauses[row + 1 :]))
        head, rest = with_yield_points(clauses[: row + 1]), clauses[row + 1 + len(filters) :]
        if filters:
            head.append("if " + " and ".join(f"({clause.removeprefix('if ')})" for clause in filters))
        others = provided_rels(plan.child) - {scan.rel}
        pattern = ", ".join(inner.env[rel] for rel in sorted(others)) or "_"
        body = Frame(self.module, [], inner.env)
        if used_rels(plan.keys) & others:
            body.add(f"yield from {self._grouped(plan, rest, pattern, body, body)}")
        else:
            member, pattern = self._member(plan, pattern, body)
            members = body.assign("members", f"[{member} {self.streams.joined(rest)}]")
            values = [*map(self.streams.expressions(body).value, plan.keys)]
            values += [self._of_group(call, members, pattern, body) for call in plan.calls]
            body.lines += [f"if {members}:", f"    yield ({', '.join(values)},)"]
        name = self.module.name("groups")
        frame.define(name, [], Frame(self.module, nested_loops(head, body.lines)), "None")
        return f"{name}()"

    def _per_run(self, plan: Aggregate, frame: Frame, inner: Frame) -> str:
        """The call of a generator that groups one run of rows with equal `presorted` keys at a time."""
        clauses = self.streams.stream(plan.child, inner, once=self.module.spills)
        pattern = self.streams.pattern(plan.child, inner)
        key = key_of([plan.keys[at] for at in plan.presorted], self.streams.expressions(inner))
        pairs = f"(({key}, ({pattern})) {self.streams.joined(clauses)})"
        name, run, body = self.module.name("groups"), self.module.name("run"), Frame(self.module, [], inner.env)
        body.add(f"yield from {self._grouped(plan, [f'for _, ({pattern}) in {run}'], pattern, body, body)}")
        loop = f"for _, {run} in {self.module.bind('groupby', groupby)}({pairs}, itemgetter(0)):"
        frame.define(name, [], Frame(self.module, [loop, *indented(body.lines)]), "None")
        return f"{name}()"

    def _per_partition(self, plan: Aggregate, frame: Frame, inner: Frame) -> str:
        """Source of an iterator that groups one partition at a time. Each row comes with the values of its keys."""
        module, spilling = self.module, self.streams.rows.spilling
        clauses = self.streams.stream(plan.child, inner, once=True)
        pattern = ", ".join(inner.env[rel] for rel in sorted(provided_rels(plan.child) & used_rels(plan.calls)))
        pairs = (
            f"(({self.streams.rows.tuple_of(plan.keys, inner)}, ({pattern or None})) {self.streams.joined(clauses)})"
        )
        if all(can_accumulate(call) and not call.distinct for call in plan.calls):
            parts = spilling.call(partitions_of_keys, pairs, _STATE_BYTES * (1 + len(plan.calls)))
        else:
            parts = spilling.call(partitions, pairs)
        name, part, keys = map(module.name, ("groups", "partition", "keys"))
        body, pattern = Frame(module, [], inner.env | {plan.rel: keys}), pattern or "_"
        columns = tuple(Column(key.type, key.nullable, plan.rel, at, "key") for at, key in enumerate(plan.keys))
        groups = self._grouped(replace(plan, keys=columns), [f"for {keys}, ({pattern}) in {part}"], pattern, body, body)
        frame.define(name, [part], body, groups)
        return f"{module.bind('chain', chain)}.from_iterable(map({name}, {frame.assign('partitions', parts)}))"

    def _member(self, plan: Aggregate, pattern: str, inner: Frame) -> tuple[str, str]:
        """Source of what a group keeps of a row, and the loop target that unpacks it."""
        bare = _only_argument(plan.calls)
        if bare is not None:
            return self.streams.expressions(inner).value(bare), self.module.name("value")
        if pattern == "_" or all(map(_is_plain_count, plan.calls)):
            return "None", "_"
        return f"({pattern})" if "," in pattern else pattern, pattern

    def _grouped(self, plan: Aggregate, clauses: list[str], pattern: str, frame: Frame, inner: Frame) -> str:
        dependent = self._dependent_keys(plan)
        if all(map(can_accumulate, plan.calls)):
            return self._accumulated(plan, dependent, clauses, inner)
        if self.module.follows_settings(plan.calls) and differs_per_call(plan):
            plan, clauses, pattern = self._with_early_arguments(plan, clauses, pattern, inner)
        member, pattern = (f"({pattern})", pattern) if dependent else self._member(plan, pattern, inner)
        if not plan.keys:
            return self._one_group(plan, clauses, member, pattern, inner)
        compiler, hashed = self.streams.expressions(inner), [key for key in plan.keys if key not in dependent]
        groups = frame.assign("groups", "defaultdict(list)")
        inner.lines += append_to_lists(self.module, clauses, groups, key_of(hashed, compiler), member)
        key, members = map(self.module.name, ("key", "members"))
        parts = iter(key_parts(key, len(hashed)))
        values = [compiler.value(one) if one in dependent else next(parts) for one in plan.keys]
        values += [self._of_group(call, members, pattern, inner) for call in plan.calls]
        loops = f"for {key}, {members} in {groups}.items() {YIELD_CLAUSE}"
        if dependent:  # These keys come from the first row of a group, and so need no hashing.
            loops += f" for {pattern} in ({members}[0],)"
        return frame.assign("grouped", f"[({', '.join(values)}) {loops}]")

    def _with_early_arguments(
        self, plan: Aggregate, clauses: list[str], pattern: str, frame: Frame
    ) -> tuple[Aggregate, list[str], str]:
        """Compute the arguments when their row arrives, because later rows may change the settings."""
        clauses, variables, calls = [*clauses], [pattern] * (pattern != "_"), []

        def computed(expr: Expr, condition: Expr | None = None) -> Expr:
            compiler, rel = self.streams.expressions(frame), min([0, *frame.env]) - 1
            code = compiler.value(expr) + (f" if {compiler.true(condition)} else None" if condition else "")
            variables.append(self.streams.variable(rel, "argument", frame))
            clauses.append(f"if ({variables[-1]} := ({code},))")
            return Column(expr.type, expr.nullable, rel, 0, "argument")

        for call in plan.calls:
            condition = call.condition and computed(call.condition)
            args = tuple(computed(arg, condition) if not isinstance(arg, (Const, Param)) else arg for arg in call.args)
            order = rewrite(call.order, dict(zip(call.args, args, strict=True)).get)
            calls.append(replace(call, args=args, condition=condition, order=order))
        return replace(plan, calls=tuple(calls)), clauses, ", ".join(variables) or "_"

    def _accumulated(self, plan: Aggregate, dependent: set[Expr], clauses: list[str], frame: Frame) -> str:
        if plan.keys and not (dependent or plan.presorted):
            if len(plan.keys) == 1 and all(map(_is_plain_count, plan.calls)):
                return self._counted(plan, clauses, frame)
            if len(plan.calls) == 1 and _is_whole_numeric_sum(plan.calls[0]) and len(clauses) <= MOST_LOOPS:
                return self._running_sums(plan, clauses, frame)
        return Accumulators(self.streams, plan, dependent, frame).rows(clauses)

    def _dependent_keys(self, plan: Aggregate) -> set[Expr]:
        """The keys of a join's groups that are columns of a table whose primary key is among the other keys."""
        found: set[Expr] = set()
        if len(plan.keys) > 1 and len(provided_rels(plan.child)) > 1:
            for rel, scan in scans_by_rel(plan.child).items():
                table = self.module.database.table(scan.table).definition
                columns = {key.index: key for key in plan.keys if isinstance(key, Column) and key.rel == rel}
                is_certain = table.primary_key in table.certain_keys and not table.partition_key  # Leaves may lack it.
                if is_certain and columns.keys() >= set(table.key_positions):
                    found.update(key for at, key in columns.items() if at not in table.key_positions)
        return found

    def _column_stream(self, plan: Aggregate, found: ColumnScan, inner: Frame) -> tuple[list[str], str]:
        clauses, _ = enter(found, inner)
        clauses += self.streams.conditions(found.scan.filters, inner)
        used = sorted({c.index for c in walk(plan.calls) if isinstance(c, Column) and c.rel == found.scan.rel})
        pattern = ", ".join(inner.columns[found.scan.rel, i] for i in used) or "_"
        inner.env[found.scan.rel] = pattern
        return clauses, pattern

    def _counted(self, plan: Aggregate, clauses: list[str], frame: Frame) -> str:
        """Groups of which nothing but the number of members is asked."""
        key = self.streams.expressions(frame).value(plan.keys[0])
        keys = only_loop(clauses, key) or f"({key} {self.streams.joined(clauses)})"
        numbers = "".join(", number" for _ in plan.calls)
        counts = frame.assign("counts", f"Counter({keys})")
        return frame.assign("grouped", f"[(key{numbers or ','}) for key, number in {counts}.items()]")

    def _running_sums(self, plan: Aggregate, clauses: list[str], frame: Frame) -> str:
        """Groups of which nothing but an exact sum is asked: numbers are added up as they come, and no list is made of them.

        The lists of many small groups are what the garbage collector would look through again and again.
        """
        self.module.numeric = True
        compiler = self.streams.expressions(frame)
        code, member = key_of(plan.keys, compiler), compiler.value(plan.calls[0].args[0])
        sums, key = self.module.name("sums"), self.module.name("key")
        frame.add(f"{sums} = {{}}")
        lines = [f"{key} = {code}", f"{sums}[{key}] = {sums}.get({key}, NO_SUM) + {member}"]
        frame.lines += nested_loops(with_yield_points(clauses), lines)
        keys = key_parts(key, len(plan.keys))
        rows = f"[({', '.join(keys)}, exact_sum(total)) for {key}, total in {sums}.items()]"
        return frame.assign("grouped", rows)

    def _one_group(self, plan: Aggregate, clauses: list[str], member: str, pattern: str, frame: Frame) -> str:
        source = clauses[0].partition(" in ")[2] if len(clauses) == 1 and clauses[0].startswith("for ") else ""
        is_list = source.isidentifier() and plan.child not in self.module.pipelined
        if is_list and (pattern == "_" or clauses[0] == f"for {member} in {source}"):
            members = source
        else:
            members = self.module.name("members")
            frame.add(f"{members} = [{member} {self.streams.joined(clauses)}]")
        calls = [self.call(call, members, pattern, frame) for call in plan.calls]
        return frame.assign("grouped", f"[({', '.join(calls)},)]")

    def _of_group(self, call: AggregateCall, members: str, pattern: str, frame: Frame) -> str:
        """Source of one aggregate over the members of a group, of which there is one at least."""
        if _is_whole_numeric_sum(call):
            self.module.numeric = True
            call = replace(call, template="sum_of_group({0})")
        return self.call(call, members, pattern, frame)

    def call(self, call: AggregateCall, members: str, pattern: str, frame: Frame) -> str:
        """Source of one aggregate over `members`. `pattern` is the loop target."""
        compiler = self.streams.expressions(frame)
        if any(a.known_type.name == NUMERIC.name for a in call.args):
            self.module.numeric = True
        tests = [f"if {compiler.true(call.condition)}"] if call.condition is not None else []
        if call.name == "count" and not call.distinct:
            if _counts_values(call):
                if not tests and _is_bare(pattern, compiler):
                    return f"len({members}) - {members}.count(None)"
                tests.append(
                    f"if {pattern if _is_bare(pattern, compiler) else compiler.value(call.args[0])} is not None"
                )
            loop = self.streams.joined([f"for {pattern} in {members}", *tests])
            return f"len([1 {loop}])" if tests else f"len({members})"
        template = list_template(call, compiler)
        direct = [compiler.value(d) for d in call.direct]
        return self.module.fill(template, [self._values(call, members, pattern, tests, compiler), *direct], call.names)

    def _values(
        self, call: AggregateCall, members: str, pattern: str, tests: list[str], compiler: ExpressionCompiler
    ) -> str:
        is_bare = _is_bare(pattern, compiler)
        value = pattern if is_bare else compiler.value(call.args[0])
        if is_bare and not call.distinct and (call.nulls == "keep" or not call.args[0].nullable):
            return members
        if len(call.args) > 1 and not gives_the_same(call.args):
            value, own_tests = self._volatile_arguments(call, value, compiler)
        else:
            value, own_tests = self._arguments(call, value, compiler)
        tests = [*tests, *own_tests]
        clauses = [f"for {pattern} in {members}", *tests]
        tail = " ".join(with_yield_points(clauses) if "(" in "".join([value, *tests]) else clauses)
        if call.order and not call.distinct:
            return self._ordered(call.order, value, tail, compiler)
        values = f"[{value} {tail}]"
        if not call.distinct:
            return values
        if call.nulls == "keep":
            order = "".join(f", {key.descending}, {key.nulls_first}" for key in call.order[:1])
            return f"sorted_distinct({values}{order})"
        if call.name == "count":
            return f"set({members if is_bare and not tests else values})"
        if call.name != "string_agg" and not call.order:
            return f"list(set({values}))"
        reverse = ", reverse=True" if call.order and call.order[0].descending else ""
        return f"sorted_in_runs(set({values}){reverse})"

    def _arguments(self, call: AggregateCall, value: str, compiler: ExpressionCompiler) -> tuple[str, list[str]]:
        """Source of one row's input, and the clauses that skip NULLs. `value` is the source of the first argument."""
        tests = [f"if {compiler.value(call.args[at])} is not None" for at in null_tested(call) if at]
        if call.args[0].nullable and call.nulls != "keep":
            if ":=" in value or "(" in value:
                name = self.module.temporary()
                tests.append(f"if ({name} := {value}) is not None")
                value = name
            else:
                tests.append(f"if {value} is not None")
        if len(call.args) > 1:
            value = f"({', '.join([value, *[compiler.value(a) for a in call.args[1:]]])})"
        return value, tests

    def _volatile_arguments(
        self, call: AggregateCall, value: str, compiler: ExpressionCompiler
    ) -> tuple[str, list[str]]:
        """Like `_arguments`, but evaluates each of several arguments exactly once, also in a row that is skipped."""
        name = self.module.temporary()
        values = ", ".join([value, *map(compiler.value, call.args[1:])])
        tests = [f"if {name}[{i}] is not None" for i in null_tested(call)]
        return name, [f"if ({name} := ({values}))", *tests]

    def _ordered(self, order: tuple[SortKey, ...], value: str, tail: str, compiler: ExpressionCompiler) -> str:
        """Python's sort is stable, so the last keys sort first. Neighbouring keys of one direction share a pass."""
        code = f"[({value}, {', '.join(compiler.value(k.expr) for k in order)}) {tail}]"
        runs = [(reverse, dict(run)) for reverse, run in groupby(enumerate(order, 1), lambda one: one[1].descending)]
        for reverse, run in reversed(runs):
            code = f"sorted_in_runs({code}, key={_sort_key(run)}{', reverse=True' * reverse})"
        return f"list(map(itemgetter(0), {code}))"


def _sort_key(keys: dict[int, SortKey]) -> str:
    """Source of the key function for some positions of a row."""
    if not any(key.expr.nullable for key in keys.values()):
        return f"itemgetter({', '.join(map(str, keys))})"
    parts = []
    for at, key in keys.items():
        if key.expr.nullable:
            parts.append(f"row[{at}] is {'' if key.nulls_first == key.descending else 'not '}None")
        parts.append(f"row[{at}]")
    return f"lambda row: ({', '.join(parts)})"


def list_template(call: AggregateCall, compiler: ExpressionCompiler) -> str:
    """The template that computes an aggregate from the list of its values."""
    if call.machine is not None:
        return f"{aggregate_function(compiler, call)}({{0}})"
    return call.template or built_in_template(call)


def _suits_batches(plan: Aggregate, found: ColumnScan) -> bool:
    """Whether lists of one value per row are the fastest way to aggregate a columnar scan."""
    if all(map(_is_plain_count, plan.calls)):
        return bool(plan.calls and found.scan.filters)
    if plan.keys and len(plan.calls) == 1 and _is_whole_numeric_sum(plan.calls[0]):
        return False
    return _only_argument(plan.calls) is not None and all(map(can_accumulate, plan.calls))


def _reads_whole_column(call: AggregateCall) -> bool:
    """Whether an aggregate can take a cached column as the list of its values."""
    if call.condition is not None or call.order or len(call.args) > 1:
        return False
    return all(isinstance(arg, Column) and (call.name == "count" or not arg.nullable) for arg in call.args)


def _counts_values(call: AggregateCall) -> bool:
    """Whether `count` must evaluate its argument, because that may be NULL or is volatile."""
    return any(a.nullable for a in call.args) or not gives_the_same(call.args)


def null_tested(call: AggregateCall) -> list[int]:
    """The positions of the arguments in which a NULL can occur and keeps the row out of the aggregate."""
    tested = call.args if call.nulls == "skip_any" else call.args[:1] if call.nulls == "skip" else ()
    return [i for i, arg in enumerate(tested) if arg.nullable]


def is_row_count(plan: Aggregate) -> bool:
    """Whether a table's number of rows is all that is asked."""
    scan = plan.child
    return (
        isinstance(scan, Scan)
        and scan.access is None
        and not (scan.keyed or scan.filters or plan.keys)
        and bool(plan.calls)
        and all(map(_is_plain_count, plan.calls))
    )


def _is_plain_count(call: AggregateCall) -> bool:
    return not call.args and call.condition is None


def _is_whole_numeric_sum(call: AggregateCall) -> bool:
    """Whether a call is the exact sum of something that is never NULL, over all rows."""
    is_sum = call.name == "sum" and call.type == NUMERIC and not (call.template or call.distinct or call.order)
    return is_sum and call.condition is None and not call.args[0].nullable


def _only_argument(calls: tuple[AggregateCall, ...]) -> Expr | None:
    """The expression that all aggregates are over, if it is but one: then groups hold its bare values."""
    if any(c.condition is not None or c.order or len(c.args) > 1 for c in calls):
        return None
    arguments = [c.args[0] for c in calls if c.args]
    if len(set(arguments)) != 1:
        return None
    return arguments[0] if len(arguments) == 1 or gives_the_same(arguments[0]) else None


def _is_bare(pattern: str, compiler: ExpressionCompiler) -> bool:
    """Whether `pattern` is the variable of bare values, not of rows."""
    return pattern != "_" and "," not in pattern and pattern not in compiler.frame.env.values()
