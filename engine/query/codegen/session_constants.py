"""Lets the fast path of reads take session constants (:mod:`exdbsql.engine.query.ir.session_constants`)."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from exdbsql.engine.mvcc.base.expression_errors import ROW_ERRORS
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.codegen.operands import compile_tuple, reads_session
from exdbsql.engine.query.ir.expressions import Expr, Param
from exdbsql.engine.query.ir.plan import Plan, rewrite
from exdbsql.engine.query.ir.session_constants import is_session_constant
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.schema.errors import Error


def with_session_constants(plan: Plan, first_slot: int, module: Module) -> tuple[Plan, list[str]]:
    """The plan with new parameters in the place of session constants, and the lines that set them or return None."""
    slots: dict[Expr, int] = {}

    def parameter(expr: Expr) -> Expr | None:
        if not is_session_constant(expr):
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


def _computed(session: SessionValues, compute: Callable[..., tuple[Any, ...]]) -> tuple[Any, ...] | None:
    try:
        return session.keep_constants(compute, compute(SimpleNamespace(given_values=session), ()))
    except (Error, *ROW_ERRORS):  # The general path reports it, if a row needs the value.
        return None
