"""Recognizes expressions such as ``current_setting('app.tenant')::int``, which most policies have.

Their values depend only on the session's roles and custom settings. The session keeps them until one of those changes.
"""

from typing import Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Case,
    Coalesce,
    Compare,
    Const,
    Expr,
    IsNull,
    Logical,
    Not,
    ScalarSubquery,
)
from exdbsql.engine.query.ir.plan import OneRow, Project, walk
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.schema.structures.copies import replace

_FORMS: Final = (Call, Case, Coalesce, Compare, Const, IsNull, Logical, Not, ScalarSubquery, Project, OneRow)


def is_session_constant(expr: Expr) -> bool:
    """Whether an expression reads roles or custom settings, and nothing else."""
    if not all(type(part) in _FORMS for part in walk(expr)):
        return False
    parts = [part for part in walk(expr) if isinstance(part, Expr)]
    return any(map(_reads_session, parts)) and all(_reads_session(part) or _needs_no_context(part) for part in parts)


def _reads_session(part: Expr) -> bool:
    match part:
        case Call(name="current_setting", routine=None, args=(Const(value=str(name)), *_)):
            return "." in name and "txn" in part.template
        case Call(name="current_user" | "session_user", routine=None):
            return True
    return False


def _needs_no_context(part: Expr) -> bool:
    """The accepted types need no date style and no decimal context."""
    if isinstance(part, Call) and (
        "txn" in part.template or part.volatility != "immutable" or not gives_the_same(replace(part, args=()))
    ):
        return False
    kind = part.type and (part.type.element or part.type)
    return kind is not None and (kind.is_text or kind.is_integer or kind.is_json or kind.name in ("boolean", "uuid"))
