"""Binds row comparisons: ``(a, b) < (c, d)``, ``= (SELECT ...)``, IN, ANY, IS NULL and IS DISTINCT FROM.

There is no row type. Each operation is expanded column by column. See PostgreSQL's manual, section 9.24.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.engine.query.binder import whole_rows
from exdbsql.engine.query.ir.expressions import (
    Call,
    Expr,
    IsDistinct,
    IsNull,
    Logical,
    Not,
    RowSubquery,
    conjunction,
    true,
)
from exdbsql.engine.query.ir.plan import output_columns
from exdbsql.engine.query.library.row_order import ordered_as
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.single_evaluation import all_evaluated_once, may_be_repeated
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN, TEXT

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.expressions import ExpressionBinder


def is_row(node: syntax.Expression) -> bool:
    """Whether a node is a row constructor."""
    return isinstance(node, syntax.Row)


def has_fields(binder: ExpressionBinder, node: syntax.Expression) -> bool:
    """Whether a node is a row constructor or a whole row."""
    return is_row(node) or whole_rows.source_of(binder, node) is not None


def values(binder: ExpressionBinder, node: syntax.Expression, width: int | None) -> list[Expr]:
    """The bound values of a row, or of the one row of a subquery."""
    if isinstance(node, syntax.Row):
        return [binder.bind(part) for part in node.fields]
    source = whole_rows.source_of(binder, node)
    if source is not None:
        return [source.column(i) for i in range(len(source.names))]
    if not isinstance(node, syntax.Subquery):
        raise binder.context.unsupported(node, "comparing a row with a non-row value")
    plan = binder.queries.bind(node.query, binder.scope)
    columns = output_columns(plan)
    if width is not None and len(columns) != width:
        many = "many" if len(columns) > width else "few"
        raise binder.context.error(node, f"subquery has too {many} columns", sqlstate.SYNTAX_ERROR)
    row = RowSubquery(TEXT, True, plan)
    return [Call(c.type or TEXT, True, c.name, f"{{0}}[{i}]", (row,)) for i, c in enumerate(columns)]


def comparison(binder: ExpressionBinder, node: syntax.Operator, op: str) -> Expr:
    """A comparison of two rows."""
    a = values(binder, node.left, None)
    b = values(binder, node.right, len(a))
    _check_widths(binder, node, a, b)
    return compared(binder, node, op, a, b)


def _check_widths(binder: ExpressionBinder, node: syntax.Expression, left: list[Expr], right: list[Expr]) -> None:
    if len(left) != len(right):
        raise binder.context.error(node, "unequal number of entries in row expressions", sqlstate.SYNTAX_ERROR)
    if not left:
        raise binder.context.error(node, "cannot compare rows of zero length", sqlstate.FEATURE_NOT_SUPPORTED)


def in_list(binder: ExpressionBinder, node: syntax.InList) -> Expr:
    """``row IN (row, ...)``: the row on the left is bound, and evaluated, once."""
    left = values(binder, node.operand, None)
    items = [(item, values(binder, item, len(left))) for item in node.items]
    for item, right in items:
        _check_widths(binder, item, left, right)

    def any_equal(row: list[Expr]) -> Expr:
        equal = [compared(binder, item, "==", row, right) for item, right in items]
        return equal[0] if len(equal) == 1 else Logical(BOOLEAN, any(e.nullable for e in equal), "or", tuple(equal))

    return all_evaluated_once(left, any_equal) if len(items) > 1 else any_equal(left)


def compared(binder: ExpressionBinder, node: syntax.Expression, op: str, left: list[Expr], right: list[Expr]) -> Expr:
    """``left op right`` for rows of the same width: the first column that differs decides."""
    if op in ("==", "!="):
        pairs = zip(left, right, strict=True)
        equal = conjunction([operators.comparison(binder.context, node, "==", a, b) for a, b in pairs]) or true()
        return equal if op == "==" else Not(BOOLEAN, equal.nullable, equal)
    if not all(map(may_be_repeated, (*left, *right))):
        return _compared_once(binder, node, op, left, right)
    strict = op.rstrip("=")
    result = operators.comparison(binder.context, node, op, left[-1], right[-1])
    for a, b in zip(left[-2::-1], right[-2::-1], strict=True):
        beyond = operators.comparison(binder.context, node, strict, a, b)
        same = operators.comparison(binder.context, node, "==", a, b)
        rest = Logical(BOOLEAN, same.nullable or result.nullable, "and", (same, result))
        result = Logical(BOOLEAN, beyond.nullable or rest.nullable, "or", (beyond, rest))
    if len(left) == 1:
        return result
    implied = operators.comparison(binder.context, node, f"{strict}=", left[0], right[0])  # an index can use it
    return Logical(BOOLEAN, result.nullable, "and", (implied, result))


def _compared_once(
    binder: ExpressionBinder, node: syntax.Expression, op: str, left: list[Expr], right: list[Expr]
) -> Expr:
    """An ordering of rows with values that may not stand in it twice."""
    pairs = [operators.comparable(binder.context, node, op, a, b) for a, b in zip(left, right, strict=True)]
    args = tuple(value for pair in pairs for value in pair)
    tested = ", ".join(f"({{{2 * i}}}, {{{2 * i + 1}}})" for i in range(len(pairs)))
    template = f"ordered_as({op!r}, ({tested}))"
    nullable = any(a.nullable for a in args)
    return Call(BOOLEAN, nullable, op, template, args, strict=False, names=(("ordered_as", ordered_as),))


def is_null(binder: ExpressionBinder, node: syntax.IsNull) -> Expr:
    """``row IS [NOT] NULL``: whether all of its values are, or are not."""
    tests: list[Expr] = []
    for arg in values(binder, node.operand, None):
        arg = operators.resolved(binder.context, node, arg, TEXT) if arg.type is None else arg
        tests.append(IsNull(BOOLEAN, False, arg, node.negated))
    return conjunction(tests) or true()


def distinct_from(binder: ExpressionBinder, node: syntax.IsDistinct) -> Expr:
    """``row IS [NOT] DISTINCT FROM row``."""
    if not (is_row(node.left) and is_row(node.right)):
        raise binder.context.unsupported(node, "comparing a row with a non-row value")
    left, right = values(binder, node.left, None), values(binder, node.right, None)
    if len(left) != len(right):
        raise binder.context.error(node, "unequal number of entries in row expressions", sqlstate.SYNTAX_ERROR)
    same: list[Expr] = []
    for a, b in zip(left, right, strict=True):
        a, b = operators.comparable(binder.context, node, "=", a, b)
        same.append(IsDistinct(BOOLEAN, False, a, b, True))
    equal = conjunction(same) or true()
    return equal if node.negated else Not(BOOLEAN, False, equal)


def quantified(binder: ExpressionBinder, node: syntax.Quantified, query: syntax.Query) -> Expr:
    """``row = ANY (SELECT ...)`` and ``row <> ALL (SELECT ...)``."""
    if (node.op, node.is_all) not in (("=", False), ("<>", True)):
        raise binder.context.unsupported(node, "a row with ANY or ALL other than = ANY and <> ALL")
    found = binder.in_query(node, node.left, query)
    return Not(BOOLEAN, found.nullable, found) if node.is_all else found
