"""Generates the test that rows still match a query after a lock wait, like PostgreSQL's EvalPlanQual.

The test reads one row of each relation, and never searches for other join partners. Subqueries in conditions read the
statement's snapshot, and share their results with the main evaluation.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

from exdbsql.engine.query.codegen.module import Frame, indented
from exdbsql.engine.query.codegen.streams import StreamCompiler
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Expr, true
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, ProjectSet, Scan, rewrite, used_rels
from exdbsql.engine.query.library.row_versions import NEWER_VERSION
from exdbsql.engine.query.rules.joins.join_keys import keys_as_conditions
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN


def recheck(streams: StreamCompiler, plan: Plan, frame: Frame, changed: Mapping[int, str]) -> str:
    """Source of the test that the rows in `frame.env` still belong to a stream, which is already compiled.

    `frame` is the body of a function. The lines added to it set the nullable side of a failed outer join to NULLs.
    Lines may also be added to the module's root, so the function must be defined afterwards.
    `changed` has, by relation, source of the test that its row is a newer version.
    """
    return _tested(streams, rewrite(plan, partial(_newer_ctid, changed, frame)), frame, "True")


def _newer_ctid(changed: Mapping[int, str], frame: Frame, expr: Expr) -> Expr | None:
    """In PostgreSQL, a newer version has another ``ctid``. Job queues rely on that to claim a row only once."""
    if isinstance(expr, Compare) and isinstance(expr.right, Call) and expr.right.name == "current_of":
        return true()  # A cursor follows its row.
    if not (isinstance(expr, Call) and "row_place" in dict(expr.names)):
        return None
    for rel in used_rels(expr).intersection(changed):
        # A subquery receives only rows, so the flag is the row of a relation with an unused number.
        if -rel not in frame.env:
            frame.env[-rel] = frame.assign("is_newer", f"({changed[rel]},)")
        flag = Column(BOOLEAN, False, -rel, 0, "is_newer")
        return Call(expr.type, expr.nullable, expr.name, f"({{0}} + {{1}} * {NEWER_VERSION})", (expr, flag))
    return None


@recursive
def _tested(streams: StreamCompiler, plan: Plan, frame: Frame, test: str) -> str:
    """Extend `test` by the conditions of a stream, in the order in which the stream evaluates them."""
    match plan:
        case Scan():
            return _with(streams, (*plan.ensured, *plan.filters), frame, test)
        case Filter(is_one_time=True) | ProjectSet():
            return _tested(streams, plan.child, frame, test)
        case Filter():
            return _with(streams, plan.conditions, frame, _tested(streams, plan.child, frame, test))
        case Join(kind="inner"):
            return _matched(streams, plan, frame, _tested(streams, plan.left, frame, test))
        case Join(kind="left"):
            holds = frame.assign("holds", _tested(streams, plan.left, frame, test))
            side, nulls = streams.pattern(plan.right, frame), f"{streams.nulls(plan.right)}[0]"
            block = replace(frame, lines=[])
            block.add(f"if not ({_matched(streams, plan, block, 'True')}):")
            block.add(f"    {side} = {nulls}")
            frame.lines += [f"if {holds} and ({side}) != {nulls}:", *indented(block.lines)]
            return holds
    return test  # No locked table can be part of a full join.


def _matched(streams: StreamCompiler, join: Join, frame: Frame, test: str) -> str:
    conditions = *keys_as_conditions(join), *join.conditions
    return _with(streams, conditions, frame, _tested(streams, join.right, frame, test))


def _with(streams: StreamCompiler, conditions: Sequence[Expr], frame: Frame, test: str) -> str:
    tests = [f"({clause.removeprefix('if ')})" for clause in streams.conditions(conditions, frame)]
    return " and ".join([test, *tests]).removeprefix("True and ")
