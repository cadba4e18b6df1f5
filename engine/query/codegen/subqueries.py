"""Generates code for subqueries in expressions.

An uncorrelated subquery is evaluated once, at its first use (`deferral`). A correlated subquery becomes a function of
its outer rows. Its hash tables are built once, before its first call.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.column_scan import column_scan, enter
from exdbsql.engine.query.codegen.deferral import computed_once, computed_per_settings, must_wait
from exdbsql.engine.query.codegen.index_reads import key_of
from exdbsql.engine.query.codegen.memo import remembered
from exdbsql.engine.query.codegen.module import MOST_LOOPS, Frame, Module, indented, only_loop
from exdbsql.engine.query.ir.expressions import Exists, HasMatch, InSubquery, Quantified, RowSubquery, ScalarSubquery
from exdbsql.engine.query.ir.plan import (
    RELATIONS,
    Aggregate,
    Plan,
    Project,
    Scan,
    SeekAccess,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import (
    gives_the_same,
    has_effects,
)
from exdbsql.engine.query.library.array_values import array_of_rows
from exdbsql.engine.query.runtime.spilling.hash_file import SpillingValueSet, key_set

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
    from exdbsql.engine.query.codegen.rows import RowsCompiler


class SubqueryCompiler:
    """Compiles the subqueries of one module."""

    def __init__(self, module: Module, rows: RowsCompiler) -> None:
        self.module = module
        self.rows = rows

    def call(self, plan: Plan, frame: Frame, wish: str, wrapper: str, work: object = None) -> str:
        """Source of ``wrapper`` (with ``{0}`` for the rows) over a plan. `work` is the expression, if that can fail."""
        if not used_rels(plan):
            spool = self.rows.iterators.spool
            return self._once(plan, work or plan, wish, lambda body: wrapper.format(spool(plan, body)))

        def result(body: Frame) -> str:
            needs_length = wrapper != "{0}" and plan not in self.module.pipelined
            code = wrapper.format((self.rows.rows if needs_length else self.rows.iterators.iterator)(plan, body))
            return code if wish == "lateral_query" else remembered(self.module, plan, body, code, frame)

        return self._correlated(plan, frame, wish, result)

    def _once(self, plan: Plan, work: object, wish: str, code: Callable[[Frame], str]) -> str:
        """The value of an uncorrelated subquery. Its copies share one run.

        Relation numbers tell two subqueries of the same text apart. Without FROM, only their identity does.
        """
        is_known_by_value = any(isinstance(node, RELATIONS) for node in walk(plan)) or (
            gives_the_same(plan) and not self.module.follows_settings(plan)
        )
        return self._shared((wish, plan, is_known_by_value or id(plan)), work, wish, code)

    def _shared(self, key: object, work: object, wish: str, code: Callable[[Frame], str]) -> str:
        known = self.module.subqueries if must_wait(self.module, work) else self.module.hoisted
        if key not in known:
            known[key] = computed_once(self.module, work, wish, code)
        return known[key]

    def _correlated(self, plan: Plan, frame: Frame, wish: str, result: Callable[[Frame], str]) -> str:
        """The call of a function of the outer rows."""
        outer = sorted(used_rels(plan))
        arguments = [frame.env[rel] for rel in outer]

        def function(place: Frame) -> str:
            name, body = self.module.name(wish), frame.child(outer)
            place.define(name, arguments, body, result(body))
            return name

        return f"{self._shared((wish, plan, id(plan)), plan, wish, function)}({', '.join(arguments)})"

    def scalar(self, expr: ScalarSubquery, frame: Frame) -> str:
        """The value of a scalar subquery."""
        if expr.whole:
            function = self.module.bind("array_of_rows", array_of_rows)
            return self.call(expr.plan, frame, "array_query", function + "({0})", expr)
        return self.call(expr.plan, frame, "scalar_query", "scalar({0})", expr)

    def row(self, expr: RowSubquery, frame: Frame) -> str:
        """The one row of a subquery."""
        return self.call(expr.plan, frame, "row_query", "scalar_row({0})", expr)

    def exists(self, expr: Exists, frame: Frame) -> str:
        """Whether a subquery has rows. As in PostgreSQL, the outputs of a plain query are not computed."""
        plan = expr.plan
        if not isinstance(plan, Project) or (
            isinstance(plan.child, Aggregate) and plan.child.calls and has_effects(plan.exprs)
        ):
            test = "(next(iter({0}), None) is not None)" if plan in self.module.pipelined else "bool({0})"
            return self.call(plan, frame, "exists_query", test)
        stream, streams, is_correlated = plan.child, self.rows.streams, bool(used_rels(plan))

        def result(body: Frame) -> str:
            if not (is_correlated and isinstance(stream, Scan) and isinstance(stream.access, SeekAccess)):
                streams.scans.push_limit(stream, "1")
            clauses = streams.stream(stream, body, once=True)
            code = f"any(True {streams.joined(clauses)})"
            if not is_correlated:
                return code
            found = remembered(self.module, plan, body, code, frame)
            if found != code or not 0 < len(clauses) <= MOST_LOOPS:
                return found
            body.lines += [line for depth, clause in enumerate(clauses) for line in indented([clause + ":"], depth)]
            body.lines += indented(["return True"], len(clauses))
            return "False"

        if is_correlated:
            return self._correlated(plan, frame, "exists_query", result)
        return self._once(plan, stream, "exists_query", result)

    def has_match(self, expr: HasMatch, compiler: ExpressionCompiler) -> str:
        """Whether values are a key of a subquery's rows."""
        wanted = key_of(expr.args, compiler)
        if not isinstance(expr.plan, Project):
            return f"({wanted} in {self.value_set(expr, compiler)}.values)"
        keys = partial(self._key_set, expr.plan)
        if self.module.follows_settings(expr.plan):  # The keys stand for a correlated subquery.
            return f"({wanted} in {computed_per_settings(self.module, expr.plan, 'keys_of', keys)})"
        return f"({wanted} in {self._once(expr.plan, expr.plan, 'keys_of', keys)})"

    def _key_set(self, plan: Project, place: Frame) -> str:
        """The variable of the set of a subquery's rows, bare for one column, without those that have a NULL."""
        inner = Frame(self.module, place.lines)
        found = column_scan(self.module, plan.child, plan.exprs)
        if found is None:
            clauses = self.rows.streams.stream(plan.child, inner)
        else:
            clauses, _ = enter(found, inner)
            clauses += self.rows.streams.conditions(found.scan.filters, inner)
        compiler = self.rows.streams.expressions(inner)
        if len(plan.exprs) > 1:
            clauses += [f"if {compiler.value(e)} is not None" for e in plan.exprs if e.nullable]
        key = key_of(plan.exprs, compiler)
        if self.rows.spilling.applies(plan):
            keys = f"({key} {self.rows.streams.joined(clauses)})"
            return place.assign("keys_of", self.rows.spilling.call(key_set, keys))
        alone = only_loop(clauses, key)
        keys = f"set({alone})" if alone else f"{{{key} {self.rows.streams.joined(clauses)}}}"
        made = place.assign("keys_of", keys)
        if len(plan.exprs) == 1 and plan.exprs[0].nullable:
            place.add(f"{made}.discard(None)")
        return made

    def membership(self, expr: InSubquery, compiler: ExpressionCompiler) -> str:
        """Three-valued IN."""
        if expr.plan in self.module.pipelined:
            args = [compiler.value(a) for a in expr.args]
            rows = self.call(expr.plan, compiler.frame, "in_rows", "{0}")
            return f"row_in(({', '.join(args)},), {rows})"
        return f"{self.value_set(expr, compiler)}.contains({key_of(expr.args, compiler)})"

    def membership_true(self, expr: InSubquery, compiler: ExpressionCompiler) -> str:
        """Whether IN is TRUE."""
        if expr.plan in self.module.pipelined:
            return self.membership(expr, compiler)
        return f"({key_of(expr.args, compiler)} in {self.value_set(expr, compiler)}.values)"

    def value_set(self, expr: InSubquery | HasMatch, compiler: ExpressionCompiler) -> str:
        """The set of a subquery's values, as a ValueSet or a RowSet."""
        if len(expr.args) == 1 and not used_rels(expr.plan) and self.rows.spilling.applies(expr.plan):
            return self.call(expr.plan, compiler.frame, "in_query", self.rows.spilling.call(SpillingValueSet, "{0}"))
        return self.call(
            expr.plan, compiler.frame, "in_query", "ValueSet({0})" if len(expr.args) == 1 else "RowSet({0})"
        )

    def quantified(self, expr: Quantified, compiler: ExpressionCompiler) -> str:
        """``op ANY`` and ``op ALL``."""
        if expr.is_repeated:
            tests = partial(self.rows.iterators.iterator, expr.plan)
            values = f"map(itemgetter(0), {self._correlated(expr.plan, compiler.frame, 'any_tests', tests)})"
        elif expr.plan in self.module.pipelined:
            values = f"map(itemgetter(0), {self.call(expr.plan, compiler.frame, 'any_rows', '{0}')})"
        else:
            values = self.call(expr.plan, compiler.frame, "any_query", "list(map(itemgetter(0), {0}))")
        arg = compiler.value(expr.arg)
        return f"quantified({arg}, {values}, lambda a, b: a {expr.op} b, {expr.every})"
