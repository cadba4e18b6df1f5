"""Builds `RangeAccess.alternatives`: what a scan's filters say about an index key, as an OR of ANDs.

``a <= x AND (a < x OR b < y)`` becomes ``(a <= x AND a < x) OR (a <= x AND b < y)``. Anything that the index cannot test
counts as true, so the result only narrows the rows. No values are compared here; `runtime.ranges` does that.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import KeyTest
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.rules.access.index_conditions import Conditions, Restriction, is_null_value, list_length
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.indexes.candidate_indexes import KeyPart
from exdbsql.engine.query.runtime.patterns import PREFIX_FUNCTIONS
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BIGINT

Alternatives = tuple[tuple[KeyTest, ...], ...]

_ALL_ROWS: Final = 1_000_000
_LONGEST_LIST: Final = 255
_MOST_COMBINATIONS: Final = 64
"""An OR is ignored if multiplying it out with other ORs would give more alternatives."""


@recursive
def key_alternatives(
    conditions: Conditions, keys: Sequence[KeyPart], fixed: int, statistics: Statistics
) -> tuple[Alternatives, list[Expr]]:
    """Return the alternatives and the filters that they come from. The first `fixed` parts are tested only in ORs."""
    tests, used = [], []
    for at in range(fixed, len(keys)):
        for one in conditions.on(keys[at]):
            if _can_be_tested(one, statistics):
                op = "IS" if one.op == "==" and is_null_value(one.value) else one.op
                tests.append(KeyTest(at, op, one.value, one.is_list, one.cast, one.padding))
                used.append(one.condition)
    found = [tuple(tests)]
    for condition, arms in conditions.disjunctions:
        choices = _of_arms(arms, keys, statistics)
        if choices and (len(found) == 1 or len(found) * len(choices) <= _MOST_COMBINATIONS):
            found = [common + choice for common in found for choice in choices]
            used.append(condition)
    return tuple(found), used


def _of_arms(arms: list[Conditions], keys: Sequence[KeyPart], statistics: Statistics) -> list[tuple[KeyTest, ...]]:
    """The alternatives of all arms, or none if an arm says nothing about the key."""
    choices: list[tuple[KeyTest, ...]] = []
    for arm in arms:
        found, used = key_alternatives(arm, keys, 0, statistics)
        if not used:
            return []
        choices += found
    return choices


def _can_be_tested(one: Restriction, statistics: Statistics) -> bool:
    """A pattern without a prefix is of no use. A long list is slow to sort, and serves better as a prefix."""
    if one.field is not None or has_effects(one.value):  # The filter computes the value again.
        return False
    if one.is_list:
        return bool(one.cast or one.padding) or list_length(one.value, statistics) <= _LONGEST_LIST
    if one.op not in PREFIX_FUNCTIONS:
        return True
    names = (("prefix_of", PREFIX_FUNCTIONS[one.op]),)
    breadth = Call(
        BIGINT, one.value.nullable, "prefix", f"(0 if prefix_of({{0}}) else {_ALL_ROWS})", (one.value,), names=names
    )
    return statistics.magnitude(breadth) != _ALL_ROWS  # Unlike `truth`, this has an answer in the first plan.
