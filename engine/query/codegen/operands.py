"""Compiles the expressions that can be evaluated before their statement runs, for the planner's questions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.codegen.function import exact_body
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.expressions import (
    Accumulator,
    Call,
    Clock,
    Column,
    Const,
    Expr,
    InArray,
    InList,
    Param,
    ParamList,
)
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.volatility import gives_the_same

Operand = Callable[[Any, Sequence[Any]], Any]
"""Computes a value from a transaction, which may be None, and the parameter tuple."""

_SYSTEM_COLUMNS: Final = ("ctid", "tableoid")
_SESSION_READS: Final = frozenset(("current_setting", "current_user", "session_user"))


def is_known_early(value: Any, rel: int | None = None) -> bool:
    """Whether expressions read no row except that of `rel`, and call only built-in functions that are not volatile."""
    outer_values = 0  # An accumulator outside a `ParamList` may stand for a column.
    for part in walk(value):
        kind = type(part)
        if kind is Column and part.rel != rel:
            return False
        if not isinstance(part, Expr) or (isinstance(part, Call) and not _is_stable_built_in(part)):
            return False
        if kind is Accumulator:
            outer_values += 1
        elif isinstance(part, ParamList):
            outer_values -= sum(type(inner) is Accumulator for inner in walk(part))
    return not outer_values


def _is_stable_built_in(call: Call) -> bool:
    if (
        call.routine is not None
        or call.volatility == "volatile"
        or "own_" in call.template
        or call.name in _SYSTEM_COLUMNS
    ):
        return False
    return call.name in _SESSION_READS if "txn" in call.template else gives_the_same(replace(call, args=()))


def reads_session(value: Any) -> bool:
    """Whether expressions read a clock or the state of the session."""
    return any(type(part) is Clock or (type(part) is Call and "txn" in part.template) for part in walk(value))


def listed_values(condition: Expr) -> tuple[Expr, ...]:
    """The expressions that give the values of IN or = ANY. Any other expression stands for itself."""
    if isinstance(condition, InList):
        return condition.items
    return (condition.array if isinstance(condition, InArray) else condition,)


def compile_value(expr: Expr, catalog: Catalog) -> Operand:
    """The function for an expression that `is_known_early`."""
    match expr:
        case Param(slot=slot):
            return lambda txn, p: p[slot]
        case Const(value=value):
            return lambda txn, p: value
    return _generated((expr,), "{}", catalog)


def compile_tuple(exprs: tuple[Expr, ...], catalog: Catalog) -> Operand:
    """Like `compile_value`, for a tuple of values."""
    match exprs:
        case ():
            return lambda txn, p: ()
        case (Param(slot=slot),):
            return lambda txn, p: (p[slot],)
        case (ParamList(slot=slot, item=None),):
            return lambda txn, p: p[slot]
    return _generated(exprs, "({},)", catalog)


def compile_list(listed: Expr, catalog: Catalog) -> Operand:
    """Like `compile_tuple`, for the values of IN, = ANY or an array."""
    if isinstance(listed, (InList, ParamList)):
        return compile_tuple(listed_values(listed), catalog)
    array_of = compile_value(listed_values(listed)[0], catalog)

    def elements(txn: Any, p: Sequence[Any]) -> Any:
        if not (array := array_of(txn, p)):
            return ()
        return tuple(array.flat()) if type(array.elements[0]) is type(array) else array.elements

    return elements


def _generated(exprs: tuple[Expr, ...], form: str, catalog: Catalog) -> Operand:
    module = Module(catalog)
    result = form.format(", ".join(map(RowsCompiler(module).streams.expressions(module.root).value, exprs)))
    return _function(module, "txn, p", result)


def compile_filters(catalog: Catalog, rel: int, conditions: Sequence[Expr]) -> Callable[[Any, Any, list[Any]], int]:
    """A function like an `Operand` that also takes rows, and counts those that pass a scan's filters."""
    module = Module(catalog, folds=True)
    compiler = RowsCompiler(module).streams.expressions(Frame(module, [], {rel: "row"}))
    tests = " ".join(f"if {compiler.true(one)}" for one in conditions)
    return _function(module, "txn, p, rows", f"len([1 for row in rows {tests}])")


def _function(module: Module, arguments: str, result: str) -> Callable[..., Any]:
    head = [f"p{slot} = p[{slot}]" for slot in sorted(module.slots)]
    return module.common_function("operand", [f"def operand({arguments}):", *exact_body(module, result, head)])
