"""Binds ``x op ANY (...)`` and ALL, of a subquery or an array, and IN of a subquery."""

from dataclasses import replace

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines import user_operators
from exdbsql.engine.query.binder.scalars import operator_calls, rows, structures, texts
from exdbsql.engine.query.functions.conversions import compared_as
from exdbsql.engine.query.functions.signatures import is_extension_type
from exdbsql.engine.query.ir.expressions import (
    COMPARATORS,
    Call,
    Case,
    Column,
    Const,
    Expr,
    InSubquery,
    IsNull,
    Not,
    Quantified,
    null,
    true,
)
from exdbsql.engine.query.ir.plan import (
    CteScan,
    Derived,
    OneRow,
    OutputColumn,
    Plan,
    Project,
    ProjectSet,
    With,
    output_columns,
    used_rels,
)
from exdbsql.engine.query.ir.volatility import differs_per_row, has_effects
from exdbsql.engine.query.library import array_values as arrays
from exdbsql.engine.query.semantics import extension_operators, operators
from exdbsql.engine.query.semantics.context import COMPARE, StatementContext
from exdbsql.engine.query.semantics.labels import has_label
from exdbsql.engine.query.semantics.outputs import comparable_with_query, settle
from exdbsql.engine.query.semantics.single_evaluation import must_be_repeated
from exdbsql.engine.query.semantics.volatile_inputs import with_value
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import is_polymorphic
from exdbsql.schema.types.sql_types import BOOLEAN, BYTEA, TEXT, SqlType, array_of


def bind(binder: ExpressionBinder, node: syntax.Quantified) -> Expr:
    """Any operator with ANY or ALL."""
    if isinstance(node.right, syntax.Query):
        return _of_query(binder, node, node.right)
    return _of_items(binder, node, _left(binder, node), binder.bind(node.right))


def _left(binder: ExpressionBinder, node: syntax.Quantified) -> Expr:
    return operator_calls.operand(binder.context, node, binder.bind(node.left))


def _of_items(binder: ExpressionBinder, node: syntax.Quantified, left: Expr, items: Expr) -> Expr:
    if own := user_operators.find(binder, node, left, Const(items.type and items.type.element, True, None)):
        if items.type is None:
            element = (left.type or TEXT) if is_polymorphic(own.types[1]) else base_and_domain(own.types[1])[0]
            items = operators.resolved(binder.context, node.right, items, array_of(element))
        if items.known_type.is_array:
            return _of_elements(binder, node, left, items)
    if node.op in texts.MATCH_OPERATORS and not any(map(_has_own_patterns, (left.type, items.type))):
        return texts.match_quantified(binder.context, node, left, items)
    return _of_array(binder, node, left, items)


def _has_own_patterns(kind: SqlType | None) -> bool:
    return is_extension_type(kind) or kind in (BYTEA, array_of(BYTEA))


def _of_query(binder: ExpressionBinder, node: syntax.Quantified, query: syntax.Query) -> Expr:
    context, op = binder.context, operators.COMPARISONS.get(node.op)
    if user_operators.may_apply(binder, node) and not rows.is_row(node.left):
        first, plan = _left(binder, node), settle(context, binder.query(query))
        if any(user_operators.find(binder, node, first, Const(c.type, True, None)) for c in output_columns(plan)[:1]):
            return row_by_row(binder, node, [first], plan, is_comparison=False)
    if node.op in texts.MATCH_OPERATORS:
        return _of_items(binder, node, _left(binder, node), structures.array_of_query(binder, query))
    if rows.is_row(node.left) and (node.op, node.is_all) in (("=", False), ("<>", True)):
        found = in_query(binder, node, node.left, query)
        return Not(BOOLEAN, found.nullable, found) if node.is_all else found
    plan = binder.query(query)
    if op is not None and not rows.is_row(node.left):
        binder.one_column(plan, query)
        left = [_left(binder, node)]
        if any(kind and kind.is_unsortable for kind in (left[0].type, output_columns(plan)[0].type)):
            return row_by_row(binder, node, left, plan, is_comparison=False)
        if not differs_per_row(left[0]) or ((op, node.is_all) == ("==", False) and not used_rels(plan)):
            (arg,), plan = comparable_with_query(context, node, op, left, plan)
            return Quantified(BOOLEAN, True, op, arg, plan, node.is_all)
    else:
        left = [_left(binder, node)] if op is None else rows.values(binder, node.left)
    return row_by_row(binder, node, left, plan)


def row_by_row(
    binder: ExpressionBinder, node: syntax.Quantified, left: list[Expr], plan: Plan, *, is_comparison: bool = True
) -> Expr:
    """Compute `left` and apply the operator for each row of a subquery, until the result is known.

    Without `is_comparison`, a symbol such as ``=`` names an ordinary operator.
    """
    context, op = binder.context, operators.COMPARISONS.get(node.op) if is_comparison else None
    plan, rel = settle(context, plan), context.new_rel()
    right: list[Expr] = [Column(c.type, c.nullable, rel, i, c.name) for i, c in enumerate(output_columns(plan))]
    rows.check_subquery_width(binder, node, len(right), len(left))
    test = _applied(binder, node, left[0], right[0]) if op is None else rows.compared(binder, node, op, left, right)
    if has_effects(plan) and not used_rels(plan):  # The tests may run many times, but the subquery runs once.
        table = context.new_cte()
        rows_once = CteScan(rel, table, "any", len(right), is_materialized=True)
        found = _for_each(node, rows_once, test, is_repeated=differs_per_row(test))
        return replace(found, plan=With(((table, "any", plan),), found.plan))
    return _for_each(node, Derived(rel, plan, "any", len(right)), test, is_repeated=differs_per_row(test))


def _of_array(binder: ExpressionBinder, node: syntax.Quantified, left: Expr, items: Expr) -> Expr:
    context, op = binder.context, operators.COMPARISONS.get(node.op)
    if items.type is None:
        found = extension_operators.overload(node.op, (left.type, None))
        found = found or (None if op else operators.overload(context, node.op, left.type, None))
        wanted = (found and found.args[1]) or left.type or TEXT
        wanted = TEXT if has_label(context, items, wanted) else wanted
        items = operators.resolved(context, node.right, items, array_of(wanted.unconstrained))
    element = items.known_type.element
    if element is None:
        raise context.error(node.right, "op ANY/ALL (array) requires array on right side", sqlstate.WRONG_OBJECT_TYPE)
    if op is None or element.is_unsortable:
        return _of_elements(binder, node, left, items)
    if left.type is None:
        left = operators.resolved(context, node, left, element, COMPARE)
    a, b = operators.operand_types(context, node, op, left, Const(element, True, None))
    args = compared_as(left, a), compared_as(items, array_of(b))
    function = COMPARATORS[op]
    names = (("quantified_array", arrays.quantified_array), (f"compare_{function.__name__}", function))
    template = f"quantified_array({{0}}, {{1}}, compare_{function.__name__}, {node.is_all})"
    return Call(BOOLEAN, True, f"{op} {'ALL' if node.is_all else 'ANY'}", template, args, strict=False, names=names)


def _of_elements(binder: ExpressionBinder, node: syntax.Quantified, left: Expr, items: Expr) -> Expr:
    """Apply an operator other than a comparison to each element. A NULL array gives one test, which is NULL."""
    context, element, is_repeated = binder.context, items.known_type.element, differs_per_row((left, items))
    source: Plan = OneRow()
    if differs_per_row(left):
        source, left = with_value(source, left, context)
    source, items = with_value(source, items, context)
    rel, template = context.new_rel(), "([(None,)] if {0} is None else unnest({0}))"
    elements = Call(element, False, "unnest", template, (items,), strict=False, names=(("unnest", arrays.unnest),))
    test = _applied(binder, node, left, Column(element, True, rel, 0, "element"))
    test = Case(BOOLEAN, True, ((IsNull(BOOLEAN, False, items, True), test),), null(BOOLEAN))
    return _for_each(node, ProjectSet(rel, source, (elements,)), test, is_repeated=is_repeated)


def _applied(binder: ExpressionBinder, node: syntax.Quantified, left: Expr, right: Expr) -> Expr:
    single = syntax.Operator(node.start, node.op, node.left, node.left, name=node.name, overload=node.overload)
    test = user_operators.applied(binder, node, left, right) or operator_calls.applied(binder, single, left, right)
    if test.type != BOOLEAN:
        raise binder.context.error(node, "op ANY/ALL requires operator to yield boolean", sqlstate.WRONG_OBJECT_TYPE)
    return test


def _for_each(node: syntax.Quantified, source: Plan, test: Expr, *, is_repeated: bool) -> Quantified:
    """``true = ANY (SELECT test FROM source)``, or ALL."""
    tests = Project(source, (test,), (OutputColumn("test", BOOLEAN, test.nullable),), 1)
    return Quantified(BOOLEAN, True, "==", true(), tests, node.is_all, is_repeated)


def in_query(
    binder: ExpressionBinder, node: syntax.Expression, operand: syntax.Expression, query: syntax.Query
) -> Expr:
    """``operand IN (query)``."""
    plan = binder.query(query)
    columns = output_columns(plan)
    nodes = operand.fields if isinstance(operand, syntax.Row) else [operand]
    values = rows.values(binder, operand) if rows.is_row(operand) and any(map(_is_star, nodes)) else None
    rows.check_subquery_width(binder, node, len(columns), len(values or nodes))
    skip: set[int] = set()
    if values is None:
        strangers = [_stranger(binder.context, part, c.type or TEXT) for part, c in zip(nodes, columns, strict=True)]
        values = [found or binder.bind(part) for found, part in zip(strangers, nodes, strict=True)]
        skip = {i for i, found in enumerate(strangers) if found is not None}
    for value, column in zip(values, columns, strict=True):
        user_operators.require_built_in(binder, "=", value, Const(column.type, True, None))
    test = syntax.Quantified(start=node.start, op="=", left=operand, right=query, is_all=False)
    if any(kind and kind.is_unsortable for kind in (*(one.type for one in values), *(one.type for one in columns))):
        return row_by_row(binder, test, values, plan, is_comparison=len(values) > 1)
    args, plan = comparable_with_query(binder.context, node, "=", values, plan, skip)
    if used_rels(plan) and must_be_repeated(*args):
        return row_by_row(binder, test, list(args), plan)
    nullable = any(a.nullable for a in args) or any(c.nullable for c in columns)
    return InSubquery(BOOLEAN, nullable, args, plan)


def _is_star(node: syntax.Expression) -> bool:
    return isinstance(node, syntax.Star) or (isinstance(node, syntax.Field) and node.name is None)


def _stranger(context: StatementContext, node: syntax.Expression, column: SqlType) -> Expr | None:
    """The literal as a value that equals none of the type of `column`; None where it is no such literal.

    PostgreSQL rejects ``'hello' IN (SELECT an_integer ...)``. The SQL logic tests (evidence_in1) expect SQLite's
    result, in which the literal matches no value. Columns and expressions of incomparable types remain errors.
    The literal's value decides, so it stays part of the statement's shape.
    """
    if isinstance(node, syntax.BitString) and node.text.startswith("x") and column.name != "bytea":
        return Const(BYTEA, False, node.text[1:])
    if not isinstance(node, syntax.String) or column.is_text:
        return None
    value = context.literal_value(node)
    try:
        column.unconstrained.parse(value)
    except DataError:
        return Const(TEXT, False, value)
    return None
