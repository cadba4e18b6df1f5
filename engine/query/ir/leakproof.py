"""Recognizes leakproof conditions. They reveal nothing about a row but their result, not even through an error."""

from typing import Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Coalesce,
    Column,
    Compare,
    Expr,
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

_LEAKPROOF: Final = (Coalesce, Column, Compare, InArray, InList, InSubquery, IsDistinct, IsNull, IsTruth, Logical, Not)


def is_leakproof(condition: Expr, rel: int) -> bool:
    """Whether a condition only compares the columns of `rel`. It may compare them with any expression."""
    return all(map(_is_harmless, (p for p in walk(condition) if isinstance(p, (Expr, Plan)) and rel in used_rels(p))))


def _is_harmless(node: Expr | Plan) -> bool:
    if isinstance(node, Call):
        return node.routine is None and (node.name == "== ANY" or (node.template == "{0}" and not node.checked))
    return isinstance(node, _LEAKPROOF)
