"""Binds the lists of constants that `parser.literal_lists` finds, by extending the bound rows of their samples.

Each function returns None, or leaves its list unused, if the other rows could mean something that the sample does not
show. `are_bound` is then false, and the planner binds the whole text.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from exdbsql.engine.query.ir.expressions import (
    Accumulator,
    Call,
    Case,
    Column,
    Compare,
    Const,
    Expr,
    InList,
    InSubquery,
    Param,
    ParamList,
    conjunction,
)
from exdbsql.engine.query.ir.plan import OutputColumn, ParamRows, Project, rewrite, used_rels, walk
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.parser.literal_lists import ConstantList
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax import tree
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, NUMERIC, SqlType

_SHORT: Final = 256


def find(context: StatementContext, kind: str, rows: Sequence[syntax.Expression]) -> ConstantList | None:
    """The list of which these are the sample rows. The caller must extend it with one of the other functions."""
    if context.layout is None:
        return None
    slots = {slot for row in rows for slot in _slots(context, row)}
    for one in context.layout.lists:
        if any(slots.intersection(column) for column in one.slots):
            context.found_lists.append(one)
            return one if one.kind == kind and len(rows) == len(one.slots[0]) else None
    return None


def _slots(context: StatementContext, node: syntax.Expression) -> Iterable[int]:
    match node:
        case syntax.Cast() | syntax.Prefix():
            return _slots(context, node.operand)
        case syntax.Row():
            return [slot for field in node.fields for slot in _slots(context, field)]
        case syntax.Operator():
            return _slots(context, node.right)
        case syntax.Parameter():
            return [len(context.literals) + node.number]
    return [context.slot_of_offset[node.start]] if node.start in context.slot_of_offset else []


def are_bound(context: StatementContext) -> bool:
    """Whether the plan serves all values of all lists."""
    lists = [] if context.layout is None else context.layout.lists
    if len(context.used_lists) != len(context.found_lists) or set(context.used_lists) != set(lists):
        return False
    slots = [slot for one in lists for column in one.slots for slot in column if slot >= 0]
    return not any(context.slots[slot].pinned for slot in slots)


def in_items(context: StatementContext, one: ConstantList, sample: InList) -> InList:
    """``arg IN (item, ...)``."""
    items: list[Expr] = []
    for form, (slot, item) in enumerate(zip(one.slots[0][: len(one.samples[0])], sample.items, strict=False)):
        if slot < 0 and isinstance(item, Const):
            items.append(item)
            continue
        if slot < 0 or not gives_the_same(item) or not all(isinstance(e, (Call, Param, Const)) for e in walk(item)):
            return sample
        converted = None if isinstance(item, Param) else rewrite(item, _as_accumulator)
        count = one.forms[0].count(form)
        items.append(ParamList(item.type, item.nullable, one.slot + form, count, one.most, converted))
    context.used_lists.append(one)
    return InList(BOOLEAN, sample.nullable, sample.arg, tuple(items))


def _as_accumulator(expr: Expr) -> Expr | None:
    return Accumulator(expr.type, expr.nullable) if isinstance(expr, Param) else None


def in_tuples(context: StatementContext, one: ConstantList, pairs: list[list[tuple[Expr, Expr]]]) -> Expr | None:
    """``row IN (row, ...)``. `pairs` has the operands of the comparisons with each sample row."""
    left = tuple(operand for operand, _ in pairs[0])
    samples = [[value for _, value in row] for row in pairs]
    if any(tuple(operand for operand, _ in row) != left for row in pairs) or not gives_the_same(left):
        return None
    columns = []
    for values in zip(*samples, strict=True):
        types = {value.known_type for value in values}
        if len(types) > 1 and not all(kind.is_integer or kind.name == NUMERIC.name for kind in types):
            return None
        widest = next((kind for kind in types if not kind.is_integer), values[0].type)
        columns.append(OutputColumn("value", widest, any(value.nullable for value in values)))

    def membership(places: Sequence[int]) -> Expr:
        whole = _rows(context, one, samples, tuple(columns), range(len(left)))
        args, exprs = tuple(left[at] for at in places), tuple(whole.exprs[at] for at in places)
        kept = tuple(columns[at] for at in places)
        nullable = any(part.nullable for part in (*args, *exprs))
        return InSubquery(BOOLEAN, nullable, args, Project(whole.child, exprs, kept, len(places)))

    # The tests of single columns follow from that of the row, and can use the indexes of different tables.
    spans_tables = len(left) > 1 and len(used_rels(left)) > 1
    tests = [*(membership([at]) for at in range(len(left)) if spans_tables), membership(range(len(left)))]
    context.used_lists.append(one)
    return conjunction(tests)


def rows(
    context: StatementContext,
    one: ConstantList,
    samples: Sequence[Sequence[Expr]],
    columns: tuple[OutputColumn, ...],
    positions: Sequence[int],
) -> Project:
    """All rows of VALUES. `samples` are the bound sample rows, and `positions` has the output column of each cell."""
    context.used_lists.append(one)
    return _rows(context, one, samples, columns, positions)


def _rows(
    context: StatementContext,
    one: ConstantList,
    samples: Sequence[Sequence[Expr]],
    columns: tuple[OutputColumn, ...],
    positions: Sequence[int],
) -> Project:
    rel, width = context.new_rel(), len(one.cells)

    def field(kind: SqlType | None, nullable: bool, at: int) -> Expr:
        return Column(kind, nullable, rel, at, f"column{at + 1}" if at < width else f"form{at - width + 1}")

    exprs = list(samples[0])
    for cell, position in enumerate(positions[:width]):
        values, column = [row[position] for row in samples], columns[position]
        exprs[position] = _by_form(one, cell, values, column.type, field)
    return Project(ParamRows(rel, one.count, one.most, 2 * width, one.slot), tuple(exprs), columns, len(exprs))


def may_be_text(context: StatementContext, one: ConstantList, node: syntax.Values) -> bool:
    """Whether the untyped columns of VALUES may become text now. In a short list, they wait for their consumer."""
    if any("$" in form for column in one.samples for form, _ in column) or context.tree is None:
        return False
    return one.most > _SHORT or any(table.query is node for table in tree.find_all(context.tree, syntax.DerivedTable))


def cases(context: StatementContext, one: ConstantList, sample: Case) -> Case:
    """``CASE WHEN column = key THEN result ...`` as a lookup of the column's value in a dictionary."""
    operands = set()
    for (condition, _), slot in zip(sample.whens, one.slots[0], strict=True):
        match condition:
            case Compare(op="==", left=left, right=Param(nullable=False) as key) if key.slot == slot:
                operands.add(left)
            case _:
                return sample
    if len(operands) > 1 or not gives_the_same(tuple(operands)):
        return sample

    def call(kind: SqlType | None, nullable: bool, template: str, *args: Expr) -> Expr:
        return Call(kind, nullable, "case", template, args, strict=False, is_quick=True)

    args = operands.pop(), Param(INTEGER, False, one.slot)
    row = call(INTEGER, False, "{1}[{0}]", *args)
    results = [result for _, result in sample.whens]
    result = _by_form(
        one, 1, results, sample.type, lambda kind, nullable, at: call(kind, nullable, f"{{0}}[{at}]", row)
    )
    context.used_lists.append(one)
    return Case(sample.type, sample.nullable, ((call(BOOLEAN, False, "({0} in {1})", *args), result),), sample.default)


def _by_form(
    one: ConstantList,
    cell: int,
    samples: Sequence[Expr],
    kind: SqlType | None,
    field: Callable[[SqlType | None, bool, int], Expr],
) -> Expr:
    """The value of a cell in any row, computed like the sample of its form. `field` reads the row's collection."""

    def from_row(expr: Expr) -> Expr | None:
        is_cell = isinstance(expr, Param) and expr.slot in one.slots[cell]
        return field(expr.type, expr.nullable, cell) if is_cell else None

    values: tuple[Expr, ...] = rewrite(tuple(samples[: len(one.samples[cell])]), from_row)
    form = field(INTEGER, False, len(one.cells) + cell)
    whens = tuple(
        (Compare(BOOLEAN, False, "==", form, Const(INTEGER, False, number)), value)
        for number, value in enumerate(values)
        if value != values[0]
    )
    return Case(kind, any(value.nullable for value in values), whens, values[0]) if whens else values[0]
