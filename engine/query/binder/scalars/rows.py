"""Binds row comparisons: ``(a, b) < (c, d)``, ``= (SELECT ...)``, IN, IS NULL and IS DISTINCT FROM.

A comparison of row constructors is expanded column by column, so that a NULL can make it unknown. Other rows are compared
as records, in which NULLs are equal. See PostgreSQL's manual, sections 9.24.5 and 9.24.6.
"""

from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines import user_operators
from exdbsql.engine.query.binder.scalars import records, whole_rows
from exdbsql.engine.query.ir.expressions import (
    Call,
    Compare,
    Expr,
    IsDistinct,
    IsNull,
    Logical,
    Not,
    RowSubquery,
    ScalarSubquery,
    combined,
    conjunction,
    true,
)
from exdbsql.engine.query.ir.plan import Plan, output_columns, rewrite
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.library.record_values import ordered_as
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.single_evaluation import (
    all_evaluated_once,
    evaluated_once,
    may_be_repeated,
    must_be_repeated,
)
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN, TEXT
from exdbsql.schema.versioning.overrides import overridable


def is_row(node: syntax.Expression) -> bool:
    """Whether a node is a row constructor."""
    return isinstance(node, syntax.Row)


def has_fields(binder: ExpressionBinder, node: syntax.Expression) -> bool:
    """Whether a node is a row constructor or a whole row."""
    return is_row(node) or whole_rows.source_of(binder, node) is not None


def values(binder: ExpressionBinder, node: syntax.Expression, width: int | None = None) -> list[Expr]:
    """The bound values of a row, or of the one row of a subquery."""
    if isinstance(node, syntax.Row):
        return records.constructor_fields(binder, node)
    source = whole_rows.source_of(binder, node)
    if source is not None:
        return whole_rows.columns(source)
    if not isinstance(node, syntax.Subquery):
        raise binder.context.unsupported(node, "comparing a row with a non-row value")
    return _of_subquery(binder, node, binder.query(node.query), width)


def assigned_values(binder: ExpressionBinder, node: syntax.Subquery, width: int) -> list[Expr]:
    """The values of ``SET (a, b) = (SELECT ...)``, which share one run of the subquery."""
    return _of_subquery(binder, node, binder.query(node.query), width, binder.context.new_rel())


def _of_subquery(
    binder: ExpressionBinder, node: syntax.Expression, plan: Plan, width: int | None, assignment: int | None = None
) -> list[Expr]:
    columns = output_columns(plan)
    if width is not None:
        check_subquery_width(binder, node, len(columns), width)
    row = RowSubquery(TEXT, True, plan, assignment)
    return [Call(c.type or TEXT, True, c.name, f"{{0}}[{i}]", (row,)) for i, c in enumerate(columns)]


def comparison(binder: ExpressionBinder, node: syntax.Operator, op: str) -> Expr:
    """A comparison in which at least one side `has_fields`."""
    sides = [_side(binder, side) for side in (node.left, node.right)]
    left, right = sides
    if isinstance(left, list) and isinstance(right, list):
        if isinstance(node.right, syntax.Subquery):
            check_subquery_width(binder, node.right, len(right), len(left))
        has_whole_row = any(whole_rows.source_of(binder, side) for side in (node.left, node.right))
        if not has_whole_row:
            check_widths(binder, node, left, right)
            return _with_one_run(compared(binder, node, op, left, right), sides)
    return _with_one_run(compared_as_records(binder, node, op, sides), sides)


@overridable
def between(binder: ExpressionBinder, node: syntax.Between) -> Expr | None:
    """BETWEEN of a row constructor as the row comparisons that it stands for. None for another operand."""
    if not is_row(node.operand):
        return None

    def inside(low: syntax.Expression, high: syntax.Expression) -> Expr:
        above = comparison(binder, syntax.Operator(node.start, ">=", node.operand, low), ">=")
        below = comparison(binder, syntax.Operator(node.start, "<=", node.operand, high), "<=")
        return combined("and", (above, below))

    test = inside(node.low, node.high)
    if node.symmetric:
        test = Logical(BOOLEAN, test.nullable, "or", (test, inside(node.high, node.low)))
    return Not(BOOLEAN, test.nullable, test) if node.negated else test


def _with_one_run(test: Expr, sides: list[list[Expr] | Expr]) -> Expr:
    """A comparison whose row subquery runs once, although each of its fields refers to it."""
    match sides:
        case [_, [Call(args=(RowSubquery() as row,)), *_]] | [[Call(args=(RowSubquery() as row,)), *_], _]:
            if not gives_the_same(row):
                return evaluated_once(row, lambda same: rewrite(test, lambda part: same if part is row else None))
    return test


@overridable
def compared_as_records(
    binder: ExpressionBinder, node: syntax.Operator, op: str, sides: list[list[Expr] | Expr]
) -> Expr:
    """A comparison of two operands as values, in which NULL fields are equal."""
    a, b = _as_records(binder, node, op, sides)
    return Compare(BOOLEAN, a.nullable or b.nullable, op, a, b)


def _side(binder: ExpressionBinder, node: syntax.Expression) -> list[Expr] | Expr:
    """The fields of an operand, or its value if the syntax shows no fields."""
    if not isinstance(node, syntax.Subquery):
        return values(binder, node) if has_fields(binder, node) else binder.bind(node)
    plan = binder.query(node.query)
    types = [column.type for column in output_columns(plan)]
    if len(types) == 1 and types[0] is not None and types[0].is_record:
        return ScalarSubquery(types[0], True, plan)
    return _of_subquery(binder, node, plan, None)


def _as_records(
    binder: ExpressionBinder, node: syntax.Operator | syntax.IsDistinct, op: str, sides: list[list[Expr] | Expr]
) -> tuple[Expr, Expr]:
    """Both operands as records. Fields that are given separately take the types of the other side."""
    context, (left, right) = binder.context, sides
    if isinstance(left, list) and isinstance(right, list) and len(left) == len(right):
        pairs = [operators.comparable(context, node, op, a, b) for a, b in zip(left, right, strict=True)]
        sides = [[a for a, _ in pairs], [b for _, b in pairs]]
    made: list[Expr] = []
    for side, other, operand in zip(sides, sides[::-1], (node.left, node.right), strict=True):
        if isinstance(side, list):
            wanted = None if isinstance(other, list) or other.type is None else other.type.attributes
            for i, (field, (_, kind)) in enumerate(zip(side, wanted or (), strict=False)):
                side[i] = operators.typed(context, operand, field, kind)
            source = whole_rows.source_of(binder, operand)
            present = None if source is None else whole_rows.is_present(binder, operand, source)
            side = records.only_if(present, records.of_fields(context, side))
        made.append(side)
    return operators.comparable(context, node, op, *made)


def check_subquery_width(binder: ExpressionBinder, node: syntax.Node, width: int, wanted: int) -> None:
    if width != wanted:
        message = f"subquery has too {'many' if width > wanted else 'few'} columns"
        raise binder.context.error(node, message, sqlstate.SYNTAX_ERROR)


def check_widths(binder: ExpressionBinder, node: syntax.Expression, left: list[Expr], right: list[Expr]) -> None:
    if len(left) != len(right):
        raise binder.context.error(node, "unequal number of entries in row expressions", sqlstate.SYNTAX_ERROR)
    if not left:
        raise binder.context.error(node, "cannot compare rows of zero length", sqlstate.FEATURE_NOT_SUPPORTED)


def in_list(binder: ExpressionBinder, node: syntax.InList) -> Expr:
    """``row IN (row, ...)``: the row on the left is bound, and evaluated, once."""
    left = values(binder, node.operand)
    items = [(item, values(binder, item, len(left))) for item in node.items]
    for item, right in items:
        check_widths(binder, item, left, right)
    listed = literal_lists.find(binder.context, "tuples", node.items)
    if listed is not None and all(part.type is not None for part in left) and not must_be_repeated(*left):
        pairs = [
            [operators.comparable(binder.context, item, "==", a, b) for a, b in zip(left, right, strict=True)]
            for item, right in items
        ]
        if (found := literal_lists.in_tuples(binder.context, listed, pairs)) is not None:
            return found

    def any_equal(row: list[Expr]) -> Expr:
        return combined("or", [compared(binder, item, "==", row, right) for item, right in items])

    return all_evaluated_once(left, any_equal) if len(items) > 1 and not must_be_repeated(*left) else any_equal(left)


def compared(binder: ExpressionBinder, node: syntax.Expression, op: str, left: list[Expr], right: list[Expr]) -> Expr:
    """``left op right`` for rows of the same width: the first column that differs decides."""
    is_built_in = isinstance(node, syntax.Operator | syntax.Quantified) and node.in_catalog
    for a, b in () if is_built_in else zip(left, right, strict=True):
        user_operators.require_built_in(binder, {"==": "=", "!=": "<>"}.get(op, op), a, b)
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
        rest = combined("and", (same, result))
        result = combined("or", (beyond, rest))
    if len(left) == 1:
        return result
    implied = operators.comparison(binder.context, node, f"{strict}=", left[0], right[0])  # an index can use it
    return Logical(BOOLEAN, result.nullable, "and", (implied, result))


def _compared_once(
    binder: ExpressionBinder, node: syntax.Expression, op: str, left: list[Expr], right: list[Expr]
) -> Expr:
    """An ordering of rows with values that must not be repeated. No pair after the deciding one is computed."""
    pairs = [operators.comparable(binder.context, node, op, a, b) for a, b in zip(left, right, strict=True)]
    args = tuple(value for pair in pairs for value in pair)
    tested = "".join(f"lambda: ({{{2 * i}}}, {{{2 * i + 1}}}), " for i in range(len(pairs)))
    template = f"ordered_as({op!r}, ({tested}))"
    nullable = any(a.nullable for a in args)
    return Call(BOOLEAN, nullable, op, template, args, strict=False, names=(("ordered_as", ordered_as),))


def is_null(binder: ExpressionBinder, node: syntax.IsNull) -> Expr:
    """``row IS [NOT] NULL``: whether all of its values are, or are not."""
    fields = [operators.typed(binder.context, node, arg) for arg in values(binder, node.operand)]
    return conjunction([IsNull(BOOLEAN, False, field, node.negated) for field in fields]) or true()


def distinct_from(binder: ExpressionBinder, node: syntax.IsDistinct) -> Expr:
    """``row IS [NOT] DISTINCT FROM row``."""
    if not (is_row(node.left) and is_row(node.right)):
        sides = [values(binder, e) if has_fields(binder, e) else binder.bind(e) for e in (node.left, node.right)]
        return IsDistinct(BOOLEAN, False, *_as_records(binder, node, "=", sides), node.negated)
    left, right = values(binder, node.left), values(binder, node.right)
    if len(left) != len(right):
        raise binder.context.error(node, "unequal number of entries in row expressions", sqlstate.SYNTAX_ERROR)
    same: list[Expr] = []
    for a, b in zip(left, right, strict=True):
        a, b = operators.comparable(binder.context, node, "=", a, b)
        same.append(IsDistinct(BOOLEAN, False, a, b, True))
    equal = conjunction(same) or true()
    return equal if node.negated else Not(BOOLEAN, False, equal)
