"""Recognizes conditions that compare one expression with values, and decides whether one implies another."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.ir.expressions import (
    COMMUTATORS,
    COMPARATORS,
    Call,
    Column,
    Compare,
    Const,
    Expr,
    InArray,
    InList,
    IsTruth,
    Logical,
    Not,
    slots,
)
from exdbsql.engine.query.ir.plan import used_rels
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, NUMERIC, TEXT, VARCHAR

_FEW_ARMS: Final = 7
"""A longer OR stays whole, because it may become a set lookup."""


class ValueTest(NamedTuple):
    """``side op values``. ``==`` is IN, ``!=`` is NOT IN, and a bound has one value. An array stands for its elements."""

    side: Expr
    op: str
    values: tuple[Expr, ...]
    is_array: bool = False


def plain_condition(condition: Expr) -> Expr:
    """A condition that is TRUE for the same rows, without ``= true``, IS TRUE or a negated OR at its top.

    A test of a boolean column stays, because it is an index condition as it is.
    """
    while True:
        match condition:
            case (
                Compare(left=test, right=Const(value=bool(value))) | Compare(left=Const(value=bool(value)), right=test)
            ):
                if condition.op not in ("==", "!="):
                    return condition
                holds = value is (condition.op == "==")
            case IsTruth(arg=test) if not (condition.negated and test.nullable):
                holds = condition.value is not condition.negated
            case Not(arg=Not(arg=test)):
                holds = True
            case Not(arg=Logical(op="or", args=args)) if len(args) <= _FEW_ARMS:
                return Logical(BOOLEAN, condition.nullable, "and", tuple(Not(BOOLEAN, a.nullable, a) for a in args))
            case _:
                return condition
        if isinstance(test, Column) or test.type != BOOLEAN:
            return condition
        condition = test if holds else Not(BOOLEAN, test.nullable, test)


def value_test(condition: Expr) -> ValueTest | None:
    """The test that is TRUE for the same rows as a condition, if there is one."""
    match condition:
        case Compare(left=left, op=op, right=right):
            found = ValueTest(left, op, (right,)) if used_rels(left) else ValueTest(right, COMMUTATORS[op], (left,))
        case InList(arg=side, items=items) | Not(arg=InList(arg=side, items=items)):
            found = ValueTest(side, "!=" if isinstance(condition, Not) else "==", items)
        case Not(arg=Compare(op="==", left=side, right=value)):
            found = ValueTest(side, "!=", (value,))
        case InArray(arg=side, array=array) | Call(name="== ANY", args=(side, array), routine=None):
            found = ValueTest(side, "==", (array,), True)
        case Call(name="!= ALL", args=(side, array), routine=None):
            found = ValueTest(side, "!=", (array,), True)
        case (Column() as side) | Not(arg=Column() as side):
            found = ValueTest(side, "==", (Const(BOOLEAN, False, side is condition),))
        case IsTruth(arg=Column() as side, negated=False):
            found = ValueTest(side, "==", (Const(BOOLEAN, False, condition.value),))
        case _:
            return None
    return None if used_rels(found.values) else found


def with_bare_values(test: ValueTest) -> ValueTest:
    """A test without the ARRAY constructor and the exact casts that a printed definition has around its values."""
    values = tuple(map(_without_exact_casts, test.values))
    match values:
        case (Call(name="array", routine=None, args=items),) if test.is_array and not any(
            one.known_type.is_array for one in items
        ):
            return ValueTest(test.side, test.op, tuple(map(_without_exact_casts, items)))
    return test._replace(values=values)


def _without_exact_casts(value: Expr) -> Expr:
    while isinstance(value, Call) and value.name == "cast" and value.routine is None:
        old, new = (one.known_type.element or one.known_type for one in (value.args[0], value))
        if not ({old, new} <= {TEXT, VARCHAR} or (old.is_integer and new in (BIGINT, NUMERIC))):
            break
        value = value.args[0]
    return value


def implication(given: ValueTest, wanted: ValueTest) -> Expr:
    """The condition on their values under which one test implies another of the same side."""
    args = _collected(given), _collected(wanted)
    template, names = f"is_implied({given.op!r}, {{0}}, {wanted.op!r}, {{1}})", (("is_implied", is_implied),)
    return Call(BOOLEAN, any(arg.nullable for arg in args), "implies", template, args, names=names)


def _collected(test: ValueTest) -> Expr:
    if test.is_array:
        return Call(TEXT, test.values[0].nullable, "values", "{0}.flat()", test.values)
    template = f"[{slots(len(test.values))}]"
    return Call(TEXT, False, "values", template, test.values, strict=False)


def is_implied(op: str, values: Iterable[Any], wanted_op: str, wanted_values: Iterable[Any]) -> bool:
    """Whether ``x op values`` implies ``x wanted_op wanted_values`` for every x. False in case of doubt."""
    try:
        given, wanted = set(values), set(wanted_values)
        if not given or None in given or None in wanted:
            return False
        if op == "!=":
            return wanted_op == "!=" and wanted <= given
        if wanted_op == "==":
            return op == "==" and given <= wanted
        if wanted_op == "!=":
            return given.isdisjoint(wanted) if op == "==" else not any(COMPARATORS[op](one, *given) for one in wanted)
        if op == "==":
            return all(COMPARATORS[wanted_op](one, *wanted) for one in yielding(given))
        return op[0] == wanted_op[0] and COMPARATORS[wanted_op if op.endswith("=") else op + "="](*given, *wanted)
    except TypeError, ArithmeticError:
        return False
