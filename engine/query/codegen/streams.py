"""Generates comprehension clauses for scans, joins, filters and groups.

`stream` adds setup lines to the frame, assigns variables to the node's relations and returns the clauses. An
independent join input is materialized first, as a hash table or a list. A dependent input (an index lookup or LATERAL)
is evaluated inside the loops.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from exdbsql.engine.query.codegen.deferral import computed_per_settings, must_wait, on_first_use, only_if
from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
from exdbsql.engine.query.codegen.harmless import PLAIN
from exdbsql.engine.query.codegen.index_reads import key_of
from exdbsql.engine.query.codegen.module import Frame, Module, append_to_lists, only_loop
from exdbsql.engine.query.codegen.nearest import threshold_clauses
from exdbsql.engine.query.codegen.scans import ScanCompiler
from exdbsql.engine.query.codegen.sets import SetCompiler
from exdbsql.engine.query.codegen.windows import WindowCompiler
from exdbsql.engine.query.codegen.yield_points import with_yield_points
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    CteScan,
    Derived,
    Filter,
    FunctionScan,
    Gathered,
    GroupingSets,
    Join,
    OneRow,
    ParamRows,
    Plan,
    ProjectSet,
    Scan,
    Window,
    provided_rels,
    relation_widths,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import differs_per_call, has_effects, needs_guard
from exdbsql.engine.query.rules.joins.join_keys import keys_as_conditions
from exdbsql.engine.query.runtime.pipelines import Spool, or_nulls
from exdbsql.engine.query.runtime.spilling.hash_file import hash_table
from exdbsql.engine.query.runtime.spilling.hashing import full_hash_join
from exdbsql.schema.threads.recursion import recursive

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.rows import RowsCompiler

_MOST_SKIPPED: Final = 16
"""The most relations of a join that skips its left side. Each one nests parentheses, which Python's parser limits."""


class StreamCompiler:
    """Compiles the streams of one module."""

    def __init__(self, module: Module, rows: RowsCompiler) -> None:
        self.module = module
        self.rows = rows
        self.scans = ScanCompiler(module, self)
        self.sets = SetCompiler(module, self)
        self.windows = WindowCompiler(module, self)

    def expressions(self, frame: Frame) -> ExpressionCompiler:
        """A compiler of expressions that see the relations of `frame`."""
        return ExpressionCompiler(frame, self.rows.subqueries)

    @recursive
    def stream(self, plan: Plan, frame: Frame, *, once: bool = False) -> list[str]:
        """The clauses of a stream node; `once` promises that they run once for each run of the lines of `frame`."""
        match plan:
            case Scan():
                return threshold_clauses(self, plan, frame) or self.scans.clauses(plan, frame)
            case OneRow():
                return []
            case Filter(is_one_time=True) if self.module.defers:
                return self._one_time_filter(plan, frame, once)
            case Filter():
                clauses = self.stream(plan.child, frame, once=once)
                return clauses + self.conditions(plan.conditions, frame)
            case Join():
                return self._join(plan, frame, once)
            case Aggregate():
                if not (plan.per_row or plan.presorted):
                    self.scans.ignore_order(plan.child)
                rows = self.rows.aggregates.rows(plan, frame)
                return [f"for {self.variable(plan.rel, 'group', frame)} in {rows}"]
            case Derived():
                return self._derived(plan, frame, once)
            case CteScan():
                table = self.module.common_tables[plan.cte] if plan.table_rel is None else frame.env[plan.table_rel]
                if self.module.pipelined.reads_spool(plan) and plan not in self.module.pipelined:
                    table += ".all()"
                if frame.lines is self.module.root.lines:
                    table = self._named(plan.alias, table, frame)
                return [f"for {self.variable(plan.rel, plan.alias, frame)} in {self.unlisted(table)}"]
            case FunctionScan():
                return self.sets.scan(plan, frame)
            case ParamRows():
                return [f"for {self.variable(plan.rel, 'given', frame)} in {self.module.slot(plan.slot)}"]
            case ProjectSet():
                return self.sets.project(plan, frame, once)
            case GroupingSets():
                return self.sets.grouping_sets(plan, frame)
            case Gathered():
                return self.sets.gathered[plan.child]
            case Window():
                return self.windows.stream(plan, frame)
        raise AssertionError(plan)

    def _one_time_filter(self, plan: Filter, frame: Frame, once: bool) -> list[str]:
        holds = frame.assign("holds", " and ".join(map(self.expressions(frame).true, plan.conditions)))
        return self._stream_if(holds, plan.child, frame, once)

    def _stream_if(self, test: str, plan: Plan, frame: Frame, once: bool) -> list[str]:
        """The clauses of a stream that neither runs its lines nor gives a row unless a variable is true."""
        with only_if(test, frame):
            clauses = self.stream(plan, frame, once=once)
        if not clauses or not clauses[0].startswith("for "):
            return [f"if {test}", *clauses]
        target, _, rows = clauses[0].partition(" in ")
        return [f"{target} in ({rows} if {test} else EMPTY)", *clauses[1:]]

    def variable(self, rel: int, alias: str, frame: Frame) -> str:
        """A variable for the rows of a relation."""
        name = self.module.name(alias)
        frame.env[rel] = name
        return name

    def conditions(self, conditions: Sequence[Expr], frame: Frame) -> list[str]:
        """``if`` clauses. Those that call nothing come first, because they are cheap and cannot fail."""
        compiler = self.expressions(frame)
        if len(conditions) > 1:
            conditions = sorted(conditions, key=lambda c: not all(isinstance(part, PLAIN) for part in walk(c)))
        return [f"if {compiler.true(c)}" for c in conditions]

    def joined(self, clauses: list[str]) -> str:
        """Clauses as the tail of a comprehension, which needs a loop."""
        if not clauses or not clauses[0].startswith("for "):
            clauses = ["for _ in (None,)", *clauses]
        return " ".join(with_yield_points(clauses))

    def iterable(self, code: str, parts: object, frame: Frame) -> str:
        """`code` as the iterable of a comprehension, where Python allows no assignment expression."""
        if ":=" not in code:
            return code
        rels = sorted(rel for rel in used_rels(parts) if rel in frame.env)
        name = self.module.name("matches")
        arguments = [frame.env[rel] for rel in rels]
        frame.define(name, arguments, Frame(self.module), code)
        return f"{name}({', '.join(arguments)})"

    def fill(self, table: str, clauses: list[str], key: str, value: str, frame: Frame) -> None:
        """Lines that fill a hash table with lists of rows."""
        frame.add(f"{table} = defaultdict(list)")
        frame.lines += append_to_lists(self.module, clauses, table, key, value)

    def _derived(self, plan: Derived, frame: Frame, once: bool) -> list[str]:
        if plan.lateral and (used_rels(plan.plan) or not self.module.follows_settings(plan)):
            rows = self.rows.subqueries.call(plan.plan, frame, "lateral_query", "{0}")
        elif used_rels(plan.plan) or (once and frame.lines is self.module.root.lines) or differs_per_call(plan):
            source = self.rows.iterators.iterator if once else self.rows.iterators.spool
            rows = self._named(plan.alias, source(plan.plan, frame), frame)
        elif frame.lines is self.module.root.lines:
            rows = self._named(plan.alias, self.rows.iterators.spool(plan.plan, self.module.root), frame)
        else:
            rows = computed_per_settings(
                self.module, plan, f"rows_{plan.alias}", partial(self.rows.iterators.spool, plan.plan)
            )
        return [f"for {self.variable(plan.rel, plan.alias, frame)} in {self.unlisted(rows)}"]

    def unlisted(self, rows: str) -> str:
        """The iterable of a loop is a bare variable only if it is a list."""
        return f"iter({rows})" if self.module.reads_disk else rows

    def _named(self, alias: str, rows: str, frame: Frame) -> str:
        return rows if rows.isidentifier() else frame.assign(f"rows_{alias}", rows)

    # joins

    def _join(self, plan: Join, frame: Frame, once: bool) -> list[str]:
        if plan.kind == "full":
            return self._full_join(plan, frame)
        is_dependent = not used_rels(plan.right).isdisjoint(provided_rels(plan.left))
        found = self._gathered(plan, frame, "") if not is_dependent and self._may_skip_left(plan) else ""
        if found.isidentifier():
            left = self._stream_if(found, plan.left, frame, once)
        else:
            left = self.stream(plan.left, frame, once=once)
        if plan.kind == "inner" and not found and (not left or is_dependent):
            keys = keys_as_conditions(plan)
            right = self._inner_loops(plan.right, frame)
            return left + right + self.conditions((*keys, *plan.conditions), frame)
        if is_dependent:
            return left + self._dependent_left(plan, frame)
        wanted = ""
        if plan.filters_right:
            left, wanted = self._listed_with_keys(plan, left, frame)
        found, pattern = found or self._gathered(plan, frame, wanted), self.pattern(plan.right, frame)
        if plan.right_keys:
            key = self.iterable(key_of(plan.left_keys, self.expressions(frame)), plan.left_keys, frame)
            found = f"{found}.get({key})" if _matches_one(plan) else f"{found}.get({key}, EMPTY)"
        conditions = self.conditions(plan.conditions, frame)
        if _matches_one(plan):
            if plan.kind == "left":
                nulls = f"{self.nulls(plan.right)}[0]"
                return [*left, f"for {pattern} in ({found.removesuffix(')')}, {nulls}),)"]
            if "," not in pattern:
                return [*left, f"for {pattern} in ({found},)", f"if {pattern} is not None", *conditions]
            match = self.module.name("match")
            loops = [f"for {match} in ({found},)", f"if {match} is not None", f"for {pattern} in ({match},)"]
            return [*left, *loops, *conditions]
        if plan.kind == "inner":
            return [*left, f"for {pattern} in {found}", *conditions]
        if plan.left_keys and not conditions:
            found = found.removesuffix(", EMPTY)") + ")"
            return [*left, f"for {pattern} in {found} or {self.nulls(plan.right)}"]
        inner = f"[{_tuple(pattern)} {self.joined([f'for {pattern} in {found}', *conditions])}]"
        code = f"{inner} or {self.nulls(plan.right)}"
        parts = (plan.conditions, plan.left_keys)
        left_frame = Frame(
            self.module, frame.lines, {r: v for r, v in frame.env.items() if r not in provided_rels(plan.right)}
        )
        return [*left, f"for {pattern} in {self.iterable(code, parts, left_frame)}"]

    def _may_skip_left(self, plan: Join) -> bool:
        """Whether the hash table of a join is built first, so that an empty one saves the work of the left side."""
        is_hashed = plan.kind == "inner" and bool(plan.right_keys) and not isinstance(plan.left, OneRow)
        return is_hashed and self.module.defers and len(provided_rels(plan)) <= _MOST_SKIPPED and not has_effects(plan)

    def _inner_loops(self, plan: Plan, frame: Frame) -> list[str]:
        """The clauses of the right side of a join, which may use the current row of the left side.

        A nested join can need hash tables that depend on that row. It then becomes a function of the row.
        """
        if len(provided_rels(plan)) < 2:
            return self.stream(plan, frame)
        body = Frame(self.module, [], dict(frame.env))
        clauses = self.stream(plan, body)
        frame.env.update(body.env)
        if not body.lines:
            return clauses
        name, pattern = self.module.name("lateral_join"), self.pattern(plan, body)
        arguments = [frame.env[rel] for rel in sorted(used_rels(plan))]
        frame.define(name, arguments, body, f"({_tuple(pattern)} {self.joined(clauses)})")
        return [f"for {pattern} in {name}({', '.join(arguments)})"]

    def _dependent_left(self, plan: Join, frame: Frame) -> list[str]:
        outer = dict(frame.env)
        right = self._inner_loops(plan.right, frame)
        conditions = self.conditions((*keys_as_conditions(plan), *plan.conditions), frame)
        pattern = self.pattern(plan.right, frame)
        if (
            right[1:] == [f"if {pattern} is not None"] and right[0].endswith(",)") and not conditions
        ):  # a row by its key
            return [f"{right[0].removesuffix(',)')} or {self.nulls(plan.right)}[0],)"]
        matches = f"{_tuple(pattern)} {' '.join(with_yield_points([*right, *conditions]))}"
        if plan.is_lazy:
            code = f"{self.module.bind('or_nulls', or_nulls)}(({matches}), {self.nulls(plan.right)})"
        else:
            code = f"[{matches}] or {self.nulls(plan.right)}"
        parts = (plan.right, plan.conditions, plan.left_keys)
        return [f"for {pattern} in {self.iterable(code, parts, Frame(self.module, frame.lines, outer))}"]

    def pattern(self, plan: Plan, frame: Frame) -> str:
        """The variables of a stream's relations, as a target of assignment."""
        return ", ".join(frame.env[rel] for rel in sorted(provided_rels(plan)))

    def _listed_with_keys(self, plan: Join, left: list[str], frame: Frame) -> tuple[list[str], str]:
        """List the left side. Return the clauses over that list, and the variable of the set of its keys."""
        pattern = self.pattern(plan.left, frame)
        rows = frame.assign("rows_left", self.stored(plan.left, f"{_tuple(pattern)} {self.joined(left)}"))
        loop, key = [f"for {pattern} in {rows}"], key_of(plan.left_keys, self.expressions(frame))
        return loop, frame.assign("left_keys", f"{{{key} {self.joined(loop)}}}")

    def stored(self, plan: Plan, rows: str) -> str:
        """Source of the sequence of a stream's rows, given the inside of their comprehension."""
        return self.rows.spilling.buffered(f"({rows})") if self.rows.spilling.applies(plan) else f"[{rows}]"

    def _gathered(self, plan: Join, frame: Frame, wanted: str) -> str:
        """The right side, gathered once: source of its list or hash table."""
        build = partial(self._build_side, plan, frame, wanted)
        if wanted:
            with only_if(wanted, frame):
                found = build(frame)
        elif used_rels((plan.right, plan.right_keys)) - provided_rels(plan.right):
            found = build(frame)
        elif self.module.follows_settings((plan.right, plan.right_keys)) and (
            frame.lines is not self.module.root.lines or (isinstance(plan.right, Derived) and plan.right.lateral)
        ):
            found = computed_per_settings(self.module, (plan.right, plan.right_keys), "right_side", build)
        elif self.module.follows_settings(plan.right) or (
            must_wait(self.module, (plan.right, plan.right_keys)) and not _has_plain_right_side(plan)
        ):
            found = on_first_use(self.module, "right_side", build)
        else:
            found = build(self.module.root)
        return found

    def _build_side(self, plan: Join, frame: Frame, wanted: str, place: Frame) -> str:
        """Add the lines that build the list or hash table of the right side to `place`, and return its variable.

        `wanted` is the variable of the set of keys to keep, or "" for all.
        """
        inner = Frame(self.module, place.lines, dict(frame.env))
        spills = self.rows.spilling.applies(plan.right)
        clauses = self.stream(plan.right, inner, once=bool(wanted) or spills)
        if wanted:
            clauses = [*clauses, f"if ({key_of(plan.right_keys, self.expressions(inner))}) in {wanted}"]
        frame.env.update({rel: inner.env[rel] for rel in provided_rels(plan.right)})
        pattern = self.pattern(plan.right, inner)
        rows = f"{_tuple(pattern)} {self.joined(clauses)}"
        if not plan.right_keys:
            is_lazy = plan.right in self.module.pipelined
            made = f"{self.module.bind('Spool', Spool)}({rows})" if is_lazy else self.stored(plan.right, rows)
            return only_loop(clauses, pattern) or place.assign("rows_right", made)
        table = self.module.name("hash_" + self.module.label(pattern.split(",")[0]))
        key = key_of(plan.right_keys, self.expressions(inner))
        if spills:
            pairs, width = f"(({key}, {_tuple(pattern)}) {self.joined(clauses)})", len(plan.right_keys)
            place.add(f"{table} = {self.rows.spilling.call(hash_table, pairs, width, _matches_one(plan))}")
        elif _matches_one(plan):
            place.add(f"{table} = {{{key}: {rows}}}")
        else:
            self.fill(table, clauses, key, _tuple(pattern), place)
            if any(k.nullable for k in plan.right_keys):
                self._drop_null_keys(table, len(plan.right_keys), place)
        return table

    def _drop_null_keys(self, table: str, width: int, frame: Frame) -> None:
        if width == 1:
            frame.add(f"{table}.pop(None, None)")
        else:
            frame.add(f"for key in [k for k in {table} if None in k]:")
            frame.add(f"    del {table}[key]")

    def nulls(self, plan: Plan) -> str:
        """Source of one row of NULLs for each relation of a side, in a tuple."""
        rows = [(None,) * width for width in relation_widths(plan)]
        value = (rows[0],) if len(rows) == 1 else (tuple(rows),)
        return self.module.bind("NULLS_" + "_".join(str(len(r)) for r in rows), value)

    def _full_join(self, plan: Join, frame: Frame) -> list[str]:
        sides, lambdas = [], []
        spills = bool(plan.left_keys) and self.rows.spilling.applies(plan)
        for side, keys in ((plan.left, plan.left_keys), (plan.right, plan.right_keys)):
            clauses = self.stream(side, frame)
            pattern = self.pattern(side, frame)
            rows = f"{_tuple(pattern)} {self.joined(clauses)}"
            sides.append((frame.assign("side", f"({rows})" if spills else f"[{rows}]"), pattern))
            lambdas.append(self._key_function(keys, pattern, frame))
        condition = "None"
        if plan.conditions:
            compiler = self.expressions(frame)
            test = " and ".join(compiler.true(c) for c in plan.conditions)
            condition = self._function([sides[0][1], sides[1][1]], test, frame)
        nulls = ", ".join(f"{self.nulls(side)}[0]" for side in (plan.left, plan.right))
        pairs = self.module.name("pairs")
        arguments = [sides[0][0], sides[1][0], *lambdas, condition, f"({nulls})"]
        if spills:
            frame.add(f"{pairs} = {self.rows.spilling.buffered(self.rows.spilling.call(full_hash_join, *arguments))}")
        else:
            frame.add(f"{pairs} = full_join({', '.join(arguments)})")
        patterns = [_tuple(pattern) for _, pattern in sides]
        return [f"for {patterns[0]}, {patterns[1]} in {self.unlisted(pairs)}"]

    def _key_function(self, keys: Sequence[Expr], pattern: str, frame: Frame) -> str:
        if not keys:
            return "None"
        compiler = self.expressions(frame)
        code = key_of(keys, compiler)
        tests = [f"{compiler.value(k)} is None" for k in keys if k.nullable] if len(keys) > 1 else []
        return self._function([pattern], f"None if {' or '.join(tests)} else {code}" if tests else code, frame)

    def _function(self, patterns: list[str], code: str, frame: Frame) -> str:
        """A function of one argument for each pattern, which may be a tuple of variables."""
        name = self.module.name("function")
        arguments = [f"argument{i}" if "," in p else p for i, p in enumerate(patterns)]
        body = Frame(self.module, [f"{p} = argument{i}" for i, p in enumerate(patterns) if "," in p])
        frame.define(name, arguments, body, code)
        return name


def _has_plain_right_side(plan: Join) -> bool:
    """Whether the right side only filters and joins tables. Deferring it would cost a test for each probe."""
    side = plan.right, plan.right_keys
    return all(isinstance(node, (Scan, Join)) for node in walk(side) if isinstance(node, Plan)) and not needs_guard(
        side
    )


def _matches_one(plan: Join) -> bool:
    """Whether the hash table of a join holds bare rows instead of lists: each key has one row at most."""
    return plan.right_unique and (plan.kind == "inner" or not plan.conditions)


def _tuple(pattern: str) -> str:
    return f"({pattern})" if "," in pattern else pattern
