"""Classifies the expressions that cannot block or call user code. A new kind of expression is not harmless."""

from __future__ import annotations

import re
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Column,
    Compare,
    Const,
    Expr,
    InList,
    IsNull,
    Logical,
    Not,
    Param,
    ParamList,
)
from exdbsql.engine.query.ir.plan import walk

HARMLESS: Final = (Column, Param, Const, Compare, Logical, Not, IsNull)
"""Expressions that cannot fail and look at nothing but rows and parameters."""
PLAIN: Final = (*HARMLESS, InList, ParamList)

_ARITHMETIC: Final = re.compile(r"\(\{0\} [-+*] \{1\}\)|\(-\{0\}\)")


def is_harmless(parts: Any) -> bool:
    """Whether expressions look at rows and parameters alone, and do simple arithmetic at most."""
    for part in walk(parts):
        if isinstance(part, Call):
            if not _ARITHMETIC.fullmatch(part.template) or part.names:
                return False
        elif isinstance(part, Expr) and not isinstance(part, PLAIN):
            return False
    return True


def is_column(expr: Expr, rel: int, index: int) -> bool:
    """Whether an expression is this column of this relation, as it is."""
    return isinstance(expr, Column) and expr.rel == rel and expr.index == index
