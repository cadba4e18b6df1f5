"""Recognizes leakproof conditions. They reveal nothing about a row but their result, not even through an error."""

from typing import Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Coalesce,
    Column,
    Compare,
    Expr,
    HasMatch,
    InArray,
    InList,
    InSubquery,
    IsDistinct,
    IsNull,
    IsTruth,
    Logical,
    Not,
)
from exdbsql.engine.query.ir.plan import Plan, used_rels, walk

_LEAKPROOF: Final = (
    Coalesce,
    Column,
    Compare,
    HasMatch,
    InArray,
    InList,
    InSubquery,
    IsDistinct,
    IsNull,
    IsTruth,
    Logical,
    Not,
)
_NEVER_FAIL: Final = ("collation_key({0}, {1})", "leaf_oids[{0}]", "{0}.rstrip(' ')", "{0}.startswith({1})")
"""The templates for a comparison under a collation, ``tableoid``, a comparison of ``char(n)`` and ``starts_with``."""
_BEHIND_BARRIER: Final = "behind barrier"


def is_leakproof(condition: Expr, rel: int) -> bool:
    """Whether a condition only compares the columns of `rel`. It may compare them with any expression."""
    return all(map(_is_harmless, (p for p in walk(condition) if isinstance(p, (Expr, Plan)) and rel in used_rels(p))))


def behind_barrier(condition: Expr, rel: int) -> Expr:
    """A condition for a scan that hides rows. Unless it is leakproof, it gets a form that no access path can use."""
    if is_leakproof(condition, rel):
        return condition
    return Call(condition.type, condition.nullable, _BEHIND_BARRIER, "({0})", (condition,), strict=False)


def without_barrier(condition: Expr) -> Expr:
    """Undo `behind_barrier`, for a use that reads no row."""
    if isinstance(condition, Call) and condition.name == _BEHIND_BARRIER and condition.routine is None:
        return condition.args[0]
    return condition


def _is_harmless(node: Expr | Plan) -> bool:
    if isinstance(node, Call) and node.routine is None:
        never_fails = node.template in _NEVER_FAIL or node.template.startswith(("row_place(", "first_place("))
        return never_fails or node.name == "== ANY" or (node.template == "{0}" and not node.checked)
    return isinstance(node, _LEAKPROOF)
