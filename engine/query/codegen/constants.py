"""Constant folding: evaluates row-independent expressions once, before the loops.

Literals are parameters of the generated function (`lexical`), so ``10 * 60`` is folded at the start of execution. An
error such as division by zero must occur only if a row needs the value. Folding therefore suppresses the error, and the
expression is evaluated again where it is used.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.codegen.deferral import on_first_use
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Param
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.volatility import gives_the_same

_LEAVES: Final = (Param, Const, Clock)


def is_constant(expr: Call, frame: Frame) -> bool:
    """Whether there are rows in sight for which an expression is the same."""
    if not frame.module.folds or not (frame.env or frame.columns) or not expr.args:
        return False
    parts = list(walk(expr))
    if not all(isinstance(part, (Call, *_LEAVES)) for part in parts):
        return False
    return gives_the_same(expr)


def folded(expr: Call, frame: Frame, code: Callable[[Frame], str]) -> str:
    """Source of the value that was computed before the loops; `code` gives that of the expression."""
    module = frame.module
    if module.follows_settings(expr):
        return on_first_use(module, "constant", code, per_settings=True)
    name = module.hoisted.get(("constant", expr))
    if name is None:
        name = module.hoisted["constant", expr] = module.name("constant")
        body = Frame(module)
        module.root.define(module.companion(name, "compute"), [], body, code(body))
        module.root.add(f"{module.companion(name, 'known')}, {name} = tried({module.companion(name, 'compute')})")
    return f"({name} if {module.companion(name, 'known')} else {module.companion(name, 'compute')}())"


def kept_by_session(code: str, module: Module) -> str:
    """Source that evaluates the `code` of a session constant only if the session lacks its value."""
    key = module.bind("constant_key", object())
    return f"(txn and txn.given_values.constants.get({key}) or {module.bind('kept', _kept)}(txn, {key}, {code}))[0]"


def _kept(txn: Any, key: object, value: Any) -> Any:
    return txn.given_values.keep_constants(key, (value,)) if txn else (value,)
