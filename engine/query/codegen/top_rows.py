"""Generates ORDER BY with LIMIT, using the selection functions of :mod:`exdbsql.engine.query.runtime.ordering`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.module import Frame
from exdbsql.engine.query.codegen.nearest import nearest_clauses
from exdbsql.engine.query.ir.expressions import Column
from exdbsql.engine.query.ir.plan import PointAccess, Project, Scan, Sort, leading_scan, walk
from exdbsql.engine.query.ir.volatility import gives_the_same

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.rows import RowsCompiler


def top_rows(compiler: RowsCompiler, plan: Sort, count: str, frame: Frame) -> str:
    """Return the source of the first `count` rows of a sort."""
    project, keys = plan.child, compiler.order_keys(plan.keys)
    if isinstance(project, Project):
        if clauses := nearest_clauses(compiler.streams, plan, count, frame):
            rows = f"[{compiler.element(project, frame)} {compiler.streams.joined(clauses)}]"
            return f"first_rows({rows}, {count}, {keys})"
        if plan.presorted:
            compiler.streams.scans.expect_first(project.child, count)
            return f"first_of_presorted({compiler.generator(project, frame)}, {count}, {keys}, {plan.presorted})"
        if rows := discarding(compiler, plan, top := compiler.module.name("top"), frame):
            frame.add(f"{top} = TopRows()")
            return f"{top}.select({rows}, {count}, {keys})"
    if project in compiler.module.pipelined:
        rows = compiler.iterators.iterator(project, frame)
        if plan.presorted:
            return f"first_of_presorted(iter({rows}), {count}, {keys}, {plan.presorted})"
        return f"TopRows().select(iter({rows}), {count}, {keys})"
    return f"first_rows({compiler.rows(project, frame)}, {count}, {keys})"


def discarding(compiler: RowsCompiler, plan: Sort, top: str, frame: Frame) -> str:
    """Source of the input of a sort without the rows beyond the cutoff of `top`, or "" if none can be skipped."""
    if not isinstance(project := plan.child, Project):
        return ""
    column = project.exprs[plan.keys[0].index]
    if not (isinstance(column, Column) and _can_discard(project, column)):
        return ""
    compiler.streams.scans.ignore_order(project.child)
    clauses = compiler.streams.stream(project.child, frame, once=True)
    value = compiler.streams.expressions(frame).value(column)
    test = f"not {value} {'<' if plan.keys[0].descending else '>'} {top}.cutoff"
    leading = leading_scan(project.child)
    assert leading is not None
    is_leading = clauses[0].startswith(f"for {frame.env[column.rel]} in ")
    is_leading = is_leading and not isinstance(leading.access, PointAccess)
    if column.nullable or not is_leading:
        test = f"{value} is None or {test}"
    clauses.insert(1 if is_leading else len(clauses), f"if {test}")
    return f"({compiler.element(project, frame)} {compiler.streams.joined(clauses)})"


def _can_discard(project: Project, column: Column) -> bool:
    """Whether the sort key is a stored value, and skipping the work for a row has no side effect."""
    is_stored = any(isinstance(node, Scan) and node.rel == column.rel for node in walk(project.child))
    return is_stored and leading_scan(project.child) is not None and gives_the_same(project)
