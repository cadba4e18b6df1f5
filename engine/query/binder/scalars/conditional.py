"""Binding of the conditional expressions: CASE, COALESCE, NULLIF, GREATEST, LEAST."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines.user_operators import built_in_only
from exdbsql.engine.query.functions.conversions import comparison_types, convert, promoted, retyped
from exdbsql.engine.query.ir.expressions import Call, Case, Coalesce, Compare, Expr, null, slots
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.alternatives import unify_alternatives
from exdbsql.engine.query.semantics.context import OPERAND
from exdbsql.engine.query.semantics.single_evaluation import evaluated_once
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BPCHAR, INTERVAL, TEXT, SqlType
from exdbsql.schema.versioning.overrides import overridable


def case(binder: ExpressionBinder, node: syntax.Case) -> Expr:
    """CASE, searched or simple."""
    operand = None if node.operand is None else binder.bind(node.operand)
    tested = [binder.bind(when.condition) for when in node.whens]
    if operand is None:
        pairs = zip(node.whens, tested, strict=True)
        tested = [operators.boolean(binder.context, when.condition, test, "CASE/WHEN") for when, test in pairs]
    results = [binder.bind(when.result) for when in node.whens]
    results.append(null() if node.default is None else binder.bind(node.default))
    _refuse_sets(binder, node, [*([] if operand is None else [operand]), *tested, *results], "CASE")
    results, target = _unified(binder, node, results, "CASE", first=-1)  # as in PostgreSQL, ELSE is first

    def cases(conditions: list[Expr]) -> Case:
        whens = tuple(zip(conditions, results[:-1], strict=True))
        return Case(target, any(r.nullable for r in results), whens, results[-1])

    if operand is None or node.operand is None:
        listed = literal_lists.find(binder.context, "cases", [when.condition for when in node.whens])
        return cases(tested) if listed is None else literal_lists.cases(binder.context, listed, cases(tested))
    if operand.type is None:  # a literal or a parameter, of a type of its own in each comparison
        operands = [operand, *[binder.bind(node.operand) for _ in tested[1:]]]
        return cases(_equalities(binder, node, operands, tested))
    return evaluated_once(operand, lambda same: cases(_equalities(binder, node, [same] * len(tested), tested)))


def _refuse_sets(binder: ExpressionBinder, node: syntax.Expression, parts: Sequence[Expr], what: str) -> None:
    """A set-returning function would run even in a branch that is not taken."""
    if binder.sets is not None and binder.sets.used_in(parts):
        hint = "You might be able to move the set-returning function into a LATERAL FROM item."
        message = f"set-returning functions are not allowed in {what}"
        raise binder.context.error(node, message, sqlstate.FEATURE_NOT_SUPPORTED, hint)


def _unified(
    binder: ExpressionBinder, node: syntax.Expression, args: list[Expr], what: str, first: int = 0
) -> tuple[list[Expr], SqlType]:
    """The alternatives with their common type, which is text if none has a type."""
    if not args:
        raise binder.context.error(node, f"{what} needs an argument", sqlstate.SYNTAX_ERROR)
    args, target = unify_alternatives(binder.context, node, args, what, first)
    return (args, target) if target else ([operators.resolved(binder.context, node, a, TEXT) for a in args], TEXT)


def _equalities(
    binder: ExpressionBinder, node: syntax.Case, operands: Sequence[Expr], values: Sequence[Expr]
) -> list[Expr]:
    """The conditions of a simple CASE."""
    return [
        operators.comparison(binder.context, branch, "==", operand, value)
        for branch, operand, value in zip(node.whens, operands, values, strict=True)
    ]


def coalesce(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """COALESCE."""
    args, target = _unified(binder, node, [binder.bind(a) for a in node.args], "COALESCE")
    _refuse_sets(binder, node, args, "COALESCE")
    first = next((i for i, a in enumerate(args) if not a.nullable), len(args) - 1)
    args = args[: first + 1]  # nothing behind a value that is never NULL counts
    return args[0] if len(args) == 1 else Coalesce(target, args[-1].nullable, tuple(args))


def nullif(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """NULLIF."""
    if len(node.args) != 2:
        raise binder.context.error(node, "NULLIF needs two arguments", sqlstate.SYNTAX_ERROR)
    left, right = map(binder.bind, node.args)
    if left.type is not None and left.type.is_numeric and right.type is None:
        right = operators.resolved(binder.context, node, right, left.type, OPERAND)  # its type affects the result's
    elif left.type is None and right.type is not None and (right.type.is_numeric or right.type.is_unsortable):
        left = operators.resolved(binder.context, node, left, right.type, OPERAND)

    def case_of(operand: Expr) -> Expr:
        equal = operators.comparison(binder.context, node, "==", operand, right)
        if operand.type is None:
            assert isinstance(equal, Compare)
            result = equal.left
        else:
            result = as_left_operand(operand, right.type)
        return Case(result.type, True, ((equal, null(result.type)),), result)

    return case_of(left) if left.type is None else evaluated_once(left, case_of)


@overridable
def as_left_operand(operand: Expr, other: SqlType | None) -> Expr:
    """`operand` with the type that PostgreSQL's ``=`` takes on its left, which is the type of NULLIF."""
    own = operand.known_type
    if other is None:
        return operand
    if own.is_numeric and not own.is_float and not other.is_integer:
        return convert(operand, promoted(own, other))
    if own.is_text and comparison_types(own, other)[0] == BPCHAR:
        return operand if own.name == BPCHAR.name else retyped(operand, BPCHAR)
    return convert(operand, other) if other.name in (TEXT.name, INTERVAL.name) else operand


def extreme(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """GREATEST and LEAST."""
    name = node.name
    args, target = _unified(binder, node, [binder.bind(a) for a in node.args], name.upper())
    return Call(target, all(a.nullable for a in args), name, f"{name}({slots(len(args))})", tuple(args), strict=False)


FORMS: Final[dict[str, Callable[[Any, Any], Expr]]] = {
    "coalesce": coalesce,
    "nullif": built_in_only(nullif),
    "greatest": extreme,
    "least": extreme,
}
