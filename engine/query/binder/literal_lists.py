"""Binds long literal lists (`parser.literal_lists`) by extending the first item or the sample rows."""

from __future__ import annotations

from collections.abc import Sequence

from exdbsql.engine.query.ir.expressions import Case, Column, Compare, Const, Expr, Param, ParamRange
from exdbsql.engine.query.ir.plan import OutputColumn, ParamRows, Project, rewrite
from exdbsql.engine.query.parser.literal_lists import NotUsable, Run
from exdbsql.engine.query.parser.row_layout import RowLayout
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax import tree
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER


def find(context: StatementContext, nodes: Sequence[syntax.Expression], *, is_list: bool) -> Run | None:
    """The run that begins with the first of some nodes, which are what the parser saw of it."""
    if not context.runs.by_offset or not nodes or not isinstance(nodes[0], (syntax.String, syntax.Number)):
        return None
    run = context.runs.take(nodes[0].start, is_list=is_list)
    if run is not None and len(nodes) != run.width:
        raise NotUsable
    return run


def items(run: Run, bound: Sequence[Expr]) -> tuple[Expr, ...]:
    """The items of a list of which the first is bound."""
    first = bound[0]
    if not isinstance(first, Param) or first.slot != run.first:
        raise NotUsable
    return (ParamRange(first.type, False, run.first, run.last - run.first),)


def find_rows(context: StatementContext, node: syntax.Values) -> RowLayout | None:
    """The layout of the run whose sample rows are `node`."""
    if not context.runs.by_offset:
        return None
    for part in tree.walk(node, lambda part: part is node or not isinstance(part, syntax.Statement)):
        run = context.runs.by_offset.get(part.start)
        if run is not None and run.layout is not None:
            if len(node.rows) != len(run.layout.samples):
                raise NotUsable
            context.runs.take(part.start, is_list=False)
            return run.layout
    return None


def rows(
    context: StatementContext,
    layout: RowLayout,
    samples: Sequence[Sequence[Expr]],
    columns: tuple[OutputColumn, ...],
    positions: Sequence[int],
) -> Project:
    """All rows of a run. `samples` are the bound sample rows, and `positions` has the output column of each cell."""
    rel, width = context.new_rel(), len(layout.slots[0])
    cell_of = {slot: cell for row in layout.samples for cell, slot in enumerate(layout.slots[row])}

    def change(expr: Expr) -> Expr | None:
        if isinstance(expr, Param) and expr.slot in cell_of:
            return Column(expr.type, False, rel, cell_of[expr.slot], f"column{cell_of[expr.slot] + 1}")
        return None

    exprs = list(samples[0])
    for cell, position in enumerate(positions[:width]):
        form = Column(INTEGER, False, rel, width + cell, f"form{cell + 1}")
        whens = tuple(
            (Compare(BOOLEAN, False, "==", form, Const(INTEGER, False, number)), samples[number][position])
            for number, row in enumerate(layout.samples)
            if number and layout.forms[row][cell] == number
        )
        if whens:
            exprs[position] = Case(columns[position].type, columns[position].nullable, whens, exprs[position])
    source = ParamRows(rel, len(layout.slots), 2 * width, layout.rows)
    return Project(source, tuple(rewrite(tuple(exprs), change)), columns, len(exprs))


def settle(context: StatementContext) -> None:
    """Give the other literals the types of the first ones, at the end of binding.

    Raises:
        NotUsable: a run was not dealt with, or one of its literals decided something.
    """
    context.runs.check()
    for run in context.runs.by_offset.values():
        pairs = run.layout.sample_slots() if run.layout else ((slot, run.first) for slot in range(run.first, run.last))
        for slot, sample in pairs:
            if context.slots[sample].pinned:
                raise NotUsable
            context.slots[slot].type = context.slots[sample].type
