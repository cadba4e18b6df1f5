"""Separates a subquery from the conditions that tie it to outer rows. The rules for semi-joins share this analysis."""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from dataclasses import replace
from itertools import islice
from operator import is_
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.expressions import Call, Compare, Expr, InList, Logical, conjuncts
from exdbsql.engine.query.ir.plan import (
    OutputColumn,
    Plan,
    Project,
    holds_plan,
    provided_rels,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import may_move, rejects_values
from exdbsql.engine.query.rules.conditions.guarantees import without_conditions, without_conditions_on
from exdbsql.engine.query.rules.conditions.pushdown import push
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN

_MOST_QUERIES: Final = 8
_MOST_ARMS: Final = 4


class Keys(NamedTuple):
    """An outer row has a match only if `query` has a row that equals `args`. With `is_exact`, that suffices."""

    args: tuple[Expr, ...]
    query: Project
    is_exact: bool


def may_replan(query: Plan) -> bool:
    """Whether a subquery may run once or for each row. Planning both forms doubles the work at each nesting level."""
    queries = (node for node in walk(query) if type(node) is Project)
    return not any(islice(queries, _MOST_QUERIES, None)) and may_move(query)


def keys_of(query: Plan, outer: AbstractSet[int]) -> Keys | None:
    """The equalities between the subquery of an EXISTS and the relations `outer`, on which the result does not depend.

    A condition that might fail for a row that they exclude is left out, so the keys are then not exact. The result is
    None if there are no equalities, or if another part of the subquery might fail.
    """
    if not isinstance(query, Project) or not may_replan(query):
        return None
    taken: list[Expr] = []
    stream = without_conditions(without_conditions_on(query.child, outer, taken), _may_fail, taken)
    own = provided_rels(query.child)
    pairs = [pair for condition in taken if (pair := _sides(condition, outer, own)) and not _may_fail(pair)]
    if not pairs or used_rels(stream) & outer or _may_fail(stream):
        return None
    args, keys = zip(*pairs, strict=True)
    columns = tuple(OutputColumn("key", key.type, key.nullable) for key in keys)
    return Keys(args, Project(stream, keys, columns, len(keys)), len(pairs) == len(taken))


def keys_of_arms(query: Plan, outer: AbstractSet[int]) -> list[Keys]:
    """For a subquery that an OR ties to `outer`, the keys of each arm. The list is empty if an arm has none."""
    if not isinstance(query, Project) or not may_replan(query):
        return []
    taken: list[Expr] = []
    without_conditions_on(query.child, outer, taken)
    for arms in map(_arms, taken):
        if 1 < len(arms) <= _MOST_ARMS:
            found = [
                keys
                for arm in arms
                if (keys := keys_of(replace(query, child=push(query.child, conjuncts(arm))), outer))
            ]
            if len(found) == len(arms):
                return found
    return []


def _arms(condition: Expr) -> tuple[Expr, ...]:
    if isinstance(condition, InList) and all(map(used_rels, condition.items)):
        return tuple(Compare(BOOLEAN, True, "==", condition.arg, item) for item in condition.items)
    return condition.args if isinstance(condition, Logical) and condition.op == "or" else ()


def _may_fail(value: object) -> bool:
    return any(map(_needs_correlation, walk(value)))


def _needs_correlation(node: object) -> bool:
    """A series can be too long to be read beyond the first match. `catalog_lookups` reads a catalog by its key."""
    if type(node) is not Call:
        return False
    return node.name in ("generate_series", "system_rows") or (rejects_values(node) and bool(used_rels(node)))


def _sides(condition: Expr, outer: AbstractSet[int], own: AbstractSet[int]) -> tuple[Expr, Expr] | None:
    if isinstance(condition, Compare) and condition.op == "==" and not holds_plan(condition):
        for arg, key in ((condition.left, condition.right), (condition.right, condition.left)):
            if used_rels(arg) <= outer and (rels := used_rels(key)) and rels <= own:
                return arg, key
    return None


@recursive
def map_tests(conditions: tuple[Expr, ...], change: Callable[[Expr], Expr]) -> tuple[Expr, ...]:
    """Apply `change` below the ANDs and ORs of a filter, where NULL has the effect of FALSE."""

    def changed(condition: Expr) -> Expr:
        if not holds_plan(condition):
            return condition
        if not isinstance(condition, Logical):
            return change(condition)
        args = map_tests(condition.args, change)
        return condition if args is condition.args else replace(condition, args=args, nullable=True)

    new = tuple(map(changed, conditions))
    return conditions if all(map(is_, conditions, new)) else new
