"""Binding of the conditional expressions: CASE, COALESCE, NULLIF, GREATEST, LEAST."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from sqlglot import exp

from exdbsql.engine.query.functions.conversions import comparison_types, convert, promoted, retyped
from exdbsql.engine.query.ir.expressions import Call, Case, Coalesce, Compare, Expr, null
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import OPERAND
from exdbsql.engine.query.semantics.single_evaluation import evaluated_once
from exdbsql.schema.base.coercion_rules import uses_old_rules
from exdbsql.schema.types.sql_types import BPCHAR, INTERVAL, TEXT, SqlType

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.expressions import ExpressionBinder


def case(binder: ExpressionBinder, node: exp.Case) -> Expr:
    """CASE, searched or simple."""
    binder.context.only(node, ("this", "ifs", "default"), "CASE")
    operand = binder.bind(node.this) if node.this is not None else None
    if operand is None:
        tested = [operators.boolean(binder.context, b, binder.bind(b.this), "CASE/WHEN") for b in node.args["ifs"]]
    else:
        tested = [binder.bind(branch.this) for branch in node.args["ifs"]]
    results = [binder.bind(branch.args["true"]) for branch in node.args["ifs"]]
    default = node.args.get("default")
    results.append(binder.bind(default) if default is not None else null())
    results, target = operators.unify(binder.context, node, results, "CASE")
    if target is None:
        results = [operators.resolved(binder.context, node, r, TEXT) for r in results]
        target = TEXT

    def cases(conditions: list[Expr]) -> Expr:
        whens = tuple(zip(conditions, results[:-1], strict=True))
        return Case(target, any(r.nullable for r in results), whens, results[-1])

    if operand is None:
        return cases(tested)
    if operand.type is None:  # a literal or a parameter, of a type of its own in each comparison
        operands = [operand, *[binder.bind(node.this) for _ in tested[1:]]]
        return cases(_equalities(binder, node, operands, tested))
    return evaluated_once(operand, lambda same: cases(_equalities(binder, node, [same] * len(tested), tested)))


def _equalities(
    binder: ExpressionBinder, node: exp.Case, operands: Sequence[Expr], values: Sequence[Expr]
) -> list[Expr]:
    """The conditions of a simple CASE."""
    return [
        operators.comparison(binder.context, branch, "==", operand, value)
        for branch, operand, value in zip(node.args["ifs"], operands, values, strict=True)
    ]


def coalesce(binder: ExpressionBinder, node: exp.Coalesce) -> Expr:
    """COALESCE."""
    binder.context.only(node, ("this", "expressions"), "COALESCE")
    args, target = operators.unify(
        binder.context, node, [binder.bind(n) for n in (node.this, *node.expressions)], "COALESCE"
    )
    if target is None:
        args = [operators.resolved(binder.context, node, a, TEXT) for a in args]
        target = TEXT
    first = next((i for i, a in enumerate(args) if not a.nullable), len(args) - 1)
    args = args[: first + 1]  # nothing behind a value that is never NULL counts
    return args[0] if len(args) == 1 else Coalesce(target, args[-1].nullable, tuple(args))


def nullif(binder: ExpressionBinder, node: exp.Nullif) -> Expr:
    """NULLIF."""
    left, right = binder.bind(node.this), binder.bind(node.expression)
    if left.type is not None and left.type.is_numeric and right.type is None:
        right = operators.resolved(binder.context, node, right, left.type, OPERAND)  # its type affects the result's
    elif left.type is None and right.type is not None and right.type.is_numeric:
        left = operators.resolved(binder.context, node, left, right.type, OPERAND)

    def case_of(operand: Expr) -> Expr:
        equal = operators.comparison(binder.context, node, "==", operand, right)
        assert isinstance(equal, Compare)
        result = equal.left if operand.type is None else _as_left_operand(operand, right.type)
        return Case(result.type, True, ((equal, null(result.type)),), result)

    return case_of(left) if left.type is None else evaluated_once(left, case_of)


def _as_left_operand(operand: Expr, other: SqlType | None) -> Expr:
    """`operand` with the type that PostgreSQL's ``=`` takes on its left, which is the type of NULLIF."""
    own = operand.known_type
    if other is None or uses_old_rules():
        return operand
    if own.is_numeric and not own.is_float and not other.is_integer:
        return convert(operand, promoted(own, other))
    if own.is_text and comparison_types(own, other)[0] == BPCHAR:
        return operand if own.name == BPCHAR.name else retyped(operand, BPCHAR)
    return convert(operand, other) if other.name in (TEXT.name, INTERVAL.name) else operand


def extreme(binder: ExpressionBinder, node: exp.Greatest | exp.Least) -> Expr:
    """GREATEST and LEAST."""
    binder.context.only(node, ("this", "expressions"))
    name = "greatest" if isinstance(node, exp.Greatest) else "least"
    args, target = operators.unify(
        binder.context, node, [binder.bind(n) for n in (node.this, *node.expressions)], name.upper()
    )
    if target is None:
        args = [operators.resolved(binder.context, node, a, TEXT) for a in args]
        target = TEXT
    slots = ", ".join(f"{{{i}}}" for i in range(len(args)))
    return Call(target, all(a.nullable for a in args), name, f"{name}({slots})", tuple(args), strict=False)


METHODS: Final[dict[type[exp.Expr], Callable[[Any, Any], Expr]]] = {
    exp.Case: case,
    exp.Coalesce: coalesce,
    exp.Nullif: nullif,
    exp.Greatest: extreme,
    exp.Least: extreme,
}
