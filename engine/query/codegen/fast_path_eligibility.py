"""Decides which tables and expressions the fast paths accept.

An accepted expression cannot fail, block or call user code. The checks are allowlists: a new kind of constraint,
statement field or expression takes the general path until it is added here.
"""

from __future__ import annotations

import re
from dataclasses import fields
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Case,
    Clock,
    Coalesce,
    Column,
    Compare,
    Const,
    Exists,
    Expr,
    InList,
    IsNull,
    Logical,
    Not,
    Param,
    ParamList,
    ScalarSubquery,
)
from exdbsql.engine.query.ir.plan import Scan, walk
from exdbsql.engine.query.ir.statements import CheckedRow, Insert, Update
from exdbsql.schema.model.table import Column as TableColumn
from exdbsql.schema.model.table import Table

HARMLESS: Final = (Column, Param, Const, Compare, Logical, Not, IsNull)
"""Expressions that cannot fail and look at nothing but rows and parameters."""

_ARITHMETIC: Final = re.compile(r"\(\{0\} [-+*] \{1\}\)|\(-\{0\}\)")
_BRIEF_CALLS: Final = frozenset(
    ("+", "-", "*", "/", "%", "||", "cast", "greatest", "least", "nullif", "abs", "lower", "upper", "length")
)
_READ_SESSION: Final = frozenset(("current_user", "session_user", "current_setting"))
_KNOWN: Final[dict[type, frozenset[str]]] = {
    Table: frozenset(("id", "name", "kind", "columns", "primary_key", "uniques", "checks", "is_populated")),
    TableColumn: frozenset(("name", "type", "not_null", "default")),
    CheckedRow: frozenset(("table", "row_rel", "checks")),
    Insert: frozenset(("row", "source")),
    Update: frozenset(("row", "source", "target_rel", "key", "new_row", "may_repeat")),
    Scan: frozenset(("rel", "table", "alias", "width", "filters", "access")),
}
"""What this module knows how to deal with. Whatever else these values hold, now or some day, makes a statement not plain."""


def only_known(value: Any, *others: str) -> bool:
    """Whether the fields that neither the fast paths nor `others` list are empty, or true if that is their default."""
    known = _KNOWN[type(value)]
    unknown = (f for f in fields(value) if f.name not in known and f.name not in others)
    return all(bool(getattr(value, f.name)) is (f.default is True) for f in unknown)


def is_harmless(parts: Any) -> bool:
    """Whether expressions look at rows and parameters alone, and do simple arithmetic at most."""
    for part in walk(parts):
        if isinstance(part, Call):
            if not _ARITHMETIC.fullmatch(part.template) or part.names:
                return False
        elif isinstance(part, Expr) and not isinstance(part, (*HARMLESS, InList, ParamList)):
            return False
    return True


def is_brief(parts: Any, *, is_nested: bool = False) -> bool:
    """Whether expressions finish quickly, never wait and need no transaction. It ignores what subqueries read.

    The statement of a routine can be cancelled in any form, so its calls need only be free of effects.
    """
    for part in walk(parts):
        if isinstance(part, Call):
            if (is_nested or part.is_quick) and _has_no_effects(part):
                continue
            if part.name not in _BRIEF_CALLS or "txn" in part.template or not _has_simple_types(part):
                return False
            if part.names and part.name.isalpha() and part.name != "cast":  # it may be user-defined
                return False
        elif isinstance(part, Expr) and not isinstance(
            part, (*HARMLESS, InList, ParamList, Case, Coalesce, Clock, Exists, ScalarSubquery)
        ):
            return False
    return True


def _has_no_effects(call: Call) -> bool:
    if call.routine is not None or call.template.startswith("own_") or call.volatility == "volatile":
        return False
    return "txn" not in call.template or call.name in _READ_SESSION


def _has_simple_types(call: Call) -> bool:
    """The cost of an operation on arrays or JSON depends on their size."""
    types = [part.type for part in (call, *call.args) if part.type is not None]
    return not any(t.is_array or t.is_json for t in types)


def is_column(expr: Expr, rel: int, index: int) -> bool:
    """Whether an expression is this column of this relation, as it is."""
    return isinstance(expr, Column) and expr.rel == rel and expr.index == index
