"""Derives conditions for one relation from join equalities: ``v.x = t.id AND t.id = 5`` implies ``v.x = 5``."""

from __future__ import annotations

from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace
from typing import Any

from exdbsql.engine.query.ir.expressions import Column, Compare, Expr, InArray, InList
from exdbsql.engine.query.ir.plan import used_rels
from exdbsql.schema.types.sql_types import SqlType


def implied(rel: int, known: Sequence[Expr], rels: AbstractSet[int]) -> list[Expr]:
    """The further conditions on `rel` alone that follow from the `known` conditions of a join of `rels`."""
    equal: dict[tuple[int, int], list[Column]] = {}
    for condition in known:
        match condition:
            case Compare(op="==", left=Column() as a, right=Column() as b) if a.rel in rels and b.rel in rels:
                if compare_alike(a.known_type, b.known_type):
                    equal.setdefault((a.rel, a.index), []).append(b)
                    equal.setdefault((b.rel, b.index), []).append(a)
    found = []
    for condition in known if equal else ():
        if (side := _restricted_side(condition, rels)) and (column := getattr(condition, side)).rel != rel:
            others: list[Any] = [one for one in _equal_to(column, equal) if one.rel == rel]
            found += [replace(condition, nullable=True, **{side: other}) for other in others]
    return [one for one in dict.fromkeys(found) if one not in known]


def compare_alike(a: SqlType, b: SqlType) -> bool:
    """Whether two types have the same equality and order, so that a value of one can stand for an equal one."""
    return a.name == b.name or (a.is_integer and b.is_integer) or {a.name, b.name} == {"text", "character varying"}


def _restricted_side(condition: Expr, rels: AbstractSet[int]) -> str | None:
    """If a condition equates a column with values that are fixed during the join, the field that has the column."""
    match condition:
        case Compare(op="==", left=Column(rel=rel), right=value) if rel in rels and not used_rels(value) & rels:
            return "left"
        case Compare(op="==", right=Column(rel=rel), left=value) if rel in rels and not used_rels(value) & rels:
            return "right"
        case InList(arg=Column()) if not used_rels(condition.items):
            return "arg"
        case InArray(arg=Column()) if not used_rels(condition.array):
            return "arg"
    return None


def _equal_to(column: Column, equal: dict[tuple[int, int], list[Column]]) -> list[Column]:
    found, todo = dict[tuple[int, int], Column](), [column]
    while todo:
        one = todo.pop()
        if (place := (one.rel, one.index)) not in found:
            found[place] = one
            todo += equal.get(place, ())
    return list(found.values())
