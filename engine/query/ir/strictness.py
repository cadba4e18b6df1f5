"""Proves that a condition excludes NULLs, for outer joins, anti-joins and partial indexes.

An expression is *strict* in some operands if it is NULL whenever they all are. A condition *rejects* those NULLs if it
is then NULL or false.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from exdbsql.engine.query.ir.expressions import (
    Call,
    Case,
    Coalesce,
    Compare,
    Const,
    Expr,
    HasMatch,
    InArray,
    InList,
    InSubquery,
    IsNull,
    IsTruth,
    Logical,
    Not,
    Quantified,
)
from exdbsql.schema.threads.recursion import recursive


@recursive
def rejects_nulls(condition: Expr, is_null: Callable[[Expr], bool]) -> bool:
    """Whether a condition cannot be true if the expressions that `is_null` selects are NULL."""
    match condition:
        case Logical(op=op, args=args):
            return (any if op == "and" else all)(rejects_nulls(arg, is_null) for arg in args)
        case Not(arg=Logical(op=op, args=args)):
            return (all if op == "and" else any)(rejects_nulls(replace(condition, arg=arg), is_null) for arg in args)
        case IsTruth(value=True, negated=False, arg=arg) | Not(arg=Not(arg=arg)):
            return rejects_nulls(arg, is_null)
        case IsNull(negated=True, arg=arg) | Not(arg=IsNull(negated=False, arg=arg)) | IsTruth(negated=False, arg=arg):
            return _is_strict(arg, is_null)
        case InArray(arg=arg) | Quantified(every=False, arg=arg):  # They are false, not NULL, for an empty set.
            return _is_strict(arg, is_null)
        case InSubquery(args=args) | HasMatch(args=args) | Call(name="== ANY", args=args):
            return any(_is_strict(arg, is_null) for arg in args)
    return _is_strict(condition, is_null)


@recursive
def _is_strict(expr: Expr, is_null: Callable[[Expr], bool]) -> bool:
    if is_null(expr):
        return True
    match expr:
        case Call(strict=True):
            return any(_is_strict(arg, is_null) for arg in expr.args)
        case Compare():
            return _is_strict(expr.left, is_null) or _is_strict(expr.right, is_null)
        case Not() | InList():
            return _is_strict(expr.arg, is_null)
        case Coalesce() | Logical():
            return all(_is_strict(arg, is_null) for arg in expr.args)
        case Case(default=Const(value=None)):
            return all(rejects_nulls(test, is_null) or _is_strict(result, is_null) for test, result in expr.whens)
    return False
