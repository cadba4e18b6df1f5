"""Lets the fast path of reads use expressions such as ``current_setting('app.tenant')::int``, which policies have.

Their values depend only on the session's roles and custom settings. The session keeps them until one of those changes.
"""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, Final

from exdbsql.engine.mvcc.expression_errors import ROW_ERRORS
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.codegen.operands import compile_tuple, is_known_early, reads_session
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, Param, ParamList
from exdbsql.engine.query.ir.plan import Plan, rewrite, walk
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.schema.errors import Error

_MOST_STATEMENTS: Final = 256


def with_session_constants(plan: Plan, first_slot: int, module: Module) -> tuple[Plan, list[str]]:
    """The plan with new parameters in the place of such expressions, and the lines that set them or return None."""
    slots: dict[Expr, int] = {}

    def parameter(expr: Expr) -> Expr | None:
        if not (reads_session(expr) and is_known_early(expr) and all(map(_is_lasting, walk(expr)))):
            return None
        return Param(expr.type, expr.nullable, slots.setdefault(expr, first_slot + len(slots)))

    changed = rewrite(plan, parameter) if reads_session(plan) else plan
    if not slots:
        return plan, []
    compute = module.bind("compute", compile_tuple(tuple(slots), module.database))
    return changed, [
        f"constants = session.constants.get({compute}) or {module.bind('computed', _computed)}(session, {compute})",
        "if constants is None:",
        "    return None",
        f"{', '.join(f'p{slot}' for slot in slots.values())}, = constants",
    ]


def _is_lasting(part: Expr) -> bool:
    """The accepted types need no date style and no decimal context."""
    if isinstance(part, Call) and part.name == "current_setting":
        return isinstance(name := part.args[0], Const) and "." in str(name.value)
    if isinstance(part, (Param, ParamList)) or (kind := part.type) is None:
        return False
    return kind.is_text or kind.is_integer or kind.is_json or kind.name in ("boolean", "uuid")


def _computed(session: SessionValues, compute: Callable[..., tuple[Any, ...]]) -> tuple[Any, ...] | None:
    try:
        values = compute(SimpleNamespace(given_values=session), ())
    except (Error, *ROW_ERRORS):  # The general path reports it, if a row needs the value.
        return None
    if len(session.constants) >= _MOST_STATEMENTS:
        session.constants.clear()
    if not session.is_copy:  # Nothing tells a copy that its settings have changed.
        session.constants[compute] = values
    return values
