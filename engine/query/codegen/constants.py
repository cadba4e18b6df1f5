"""Constant folding: evaluates row-independent expressions once, before the loops.

Literals are parameters of the generated function (`lexical`), so ``10 * 60`` is folded at the start of execution. An
error such as division by zero must occur only if a row needs the value. Folding therefore suppresses the error, and the
expression is evaluated again where it is used. The session keeps a value that depends only on its custom settings.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.codegen.module import Frame
from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr, Param, ParamList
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
    name = module.hoisted.get(("constant", expr))
    if name is None:
        name = module.hoisted["constant", expr] = module.name("constant")
        body = Frame(module)
        module.root.define(module.companion(name, "compute"), [], body, code(body))
        outcome = f"tried({module.companion(name, 'compute')})"
        if any(map(_reads_setting, walk(expr))) and is_lasting(expr):
            key = module.bind("setting_key", object())
            outcome = (
                f"txn and txn.given_values.constants.get({key}) or {module.bind('kept', _kept)}(txn, {key}, {outcome})"
            )
        module.root.add(f"{module.companion(name, 'known')}, {name} = {outcome}")
    return f"({name} if {module.companion(name, 'known')} else {module.companion(name, 'compute')}())"


def _kept(txn: Any, key: object, outcome: tuple[bool, Any]) -> Any:
    return txn.given_values.keep_constants(key, outcome) if txn else outcome


def _reads_setting(part: Expr) -> bool:
    return isinstance(part, Call) and part.name == "current_setting" and "txn" in part.template


def is_lasting(expr: Expr) -> bool:
    """Whether an expression without columns keeps its value until the session's roles or custom settings change."""
    return all(map(_is_lasting, walk(expr)))


def _is_lasting(part: Expr) -> bool:
    """The accepted types need no date style and no decimal context."""
    if isinstance(part, Call) and _reads_setting(part):
        return isinstance(name := part.args[0], Const) and "." in str(name.value)
    if isinstance(part, Call) and ("txn" in part.template or part.volatility != "immutable"):
        return part.routine is None and part.name in ("current_user", "session_user")
    if isinstance(part, (Param, ParamList)) or (kind := part.type) is None:
        return False
    return kind.is_text or kind.is_integer or kind.is_json or kind.name in ("boolean", "uuid")
