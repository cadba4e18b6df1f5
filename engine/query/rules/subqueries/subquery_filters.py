"""Moves conditions into the views and subqueries that `flatten` has left.

They can then use indexes, and they lock, act and fail only for the rows that are read.

1. A condition passes sorts, locking clauses and UNION ALL. It passes DISTINCT and the other set operations if it selects
   whole groups (`group_conditions`). Below the select list, `pushdown` takes over.
2. It never passes LIMIT or OFFSET. If only some branches of a set operation take it, it also stays outside.
   A branch of UNION ALL whose constant outputs contradict it is dropped.
3. It stays outside if it is volatile, or reads an output that is volatile or has a subquery.
4. Only a leakproof condition enters a security barrier.
5. A condition on an outer query's row makes the subquery run for each such row. It enters only if it becomes a lookup,
   or if it may protect a query of one table.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr, InList, conjuncts, true
from exdbsql.engine.query.ir.leakproof import is_leakproof
from exdbsql.engine.query.ir.plan import (
    CHILD_FIELDS,
    Cut,
    Derived,
    Distinct,
    Filter,
    Join,
    Limit,
    Plan,
    Project,
    Scan,
    SetOperation,
    Sort,
    With,
    holds_plan,
    output_columns,
    provided_rels,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.setting_dependence import calls_setter
from exdbsql.engine.query.ir.volatility import has_effects, is_volatile, may_move, needs_guard
from exdbsql.engine.query.rules.access.access_paths import paths
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.conditions.constant_conditions import simplified
from exdbsql.engine.query.rules.conditions.group_conditions import may_fail_by_row, selects_whole_groups
from exdbsql.engine.query.rules.conditions.guarantees import guaranteed, map_relations
from exdbsql.engine.query.rules.conditions.implied_conditions import implied
from exdbsql.engine.query.rules.conditions.pushdown import push
from exdbsql.engine.query.rules.subqueries.flatten import MOST_COPIED_NODES
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import SqlType

_MOST_CALLS: Final = 10
"""A condition with more calls on columns takes no computed output, because it would grow at each level of nesting."""


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Move the filters, which `pushdown` has placed directly above their subqueries, the outermost first."""
    changed: Plan = _in_all_queries(plan, statistics)
    return changed


def parameterized(derived: Derived, conditions: Sequence[Expr], statistics: Statistics) -> Derived | None:
    """A lateral subquery that enforces all the given join conditions itself, or None if it cannot.

    Call it before access paths are chosen. The joins inside keep their order.
    """
    if not may_move(derived):  # It would run once for each row of the other side.
        return None
    for condition in conditions:
        derived, is_enforced = _with_condition(derived, condition, False, statistics)
        if not is_enforced:
            return None
    return replace(derived, plan=apply(derived.plan, statistics), lateral=True)


@recursive
def _in_all_queries(value: Any, statistics: Statistics, is_inside_join: bool = False) -> Any:
    if not any(type(node) is Derived for node in walk(value)):
        return value
    if type(value) is tuple:
        items = tuple(_in_all_queries(item, statistics) for item in value)
        return value if all(new is old for new, old in zip(items, value, strict=True)) else items
    if isinstance(value, (Filter, Join)) and not is_inside_join:
        value = map_relations(value, guaranteed(value), partial(_filtered, provided_rels(value), statistics))
    is_join = isinstance(value, (Filter, Join))
    parts = {name: _in_all_queries(getattr(value, name), statistics, is_join) for name in CHILD_FIELDS[type(value)]}
    return _with(value, **parts)


def _with(node: Any, **parts: Any) -> Any:
    return node if all(getattr(node, name) is part for name, part in parts.items()) else replace(node, **parts)


def _filtered(rels: AbstractSet[int], statistics: Statistics, relation: Plan, known: Sequence[Expr]) -> Plan:
    """One relation of the join of `rels`, with conditions inside or above it. Implied conditions never stay above."""
    derived, conditions = (relation.child, relation.conditions) if isinstance(relation, Filter) else (relation, ())
    if not isinstance(derived, Derived) or calls_setter(conditions):
        return relation
    result, kept, acts = derived, [], has_effects(derived)
    for at, condition in enumerate((*conditions, *implied(derived.rel, known, rels))):
        entered, is_enforced = _with_condition(result, condition, acts, statistics)
        outer = used_rels(condition) - {derived.rel}
        if outer and entered is not result and not _may_depend_on(outer, result, entered, statistics):
            entered, is_enforced = result, False
        result = replace(entered, lateral=True) if outer & rels and entered is not result else entered
        if not is_enforced and at < len(conditions):
            kept.append(condition)
    if result is derived and len(kept) == len(conditions):
        return relation
    return Filter(result, tuple(kept)) if kept else result


def _may_depend_on(outer: AbstractSet[int], before: Derived, after: Derived, statistics: Statistics) -> bool:
    """Whether a subquery should take a condition on the `outer` relations."""
    if _is_guarded_scan(before.plan):
        return True
    if not may_move(before):
        return False
    return outer <= used_rels(before) or all(_lookups(after.plan, outer, statistics))


def _is_guarded_scan(plan: Plan) -> bool:
    inner = plan
    while isinstance(inner, (Cut, Limit, Sort)):
        inner = inner.child
    return isinstance(inner, Project) and isinstance(inner.child, Scan) and needs_guard(plan)


def _lookups(plan: Plan, outer: AbstractSet[int], statistics: Statistics) -> Iterator[bool]:
    """For each condition on `outer` in a plan, whether an index or a hash table finds its rows."""
    for node in walk(plan):
        if isinstance(node, SetOperation):
            yield bool(used_rels(node.left) & outer) == bool(used_rels(node.right) & outer)
        elif isinstance(node, Filter) and isinstance(node.child, Derived) and not node.is_one_time:
            for condition in (one for one in node.conditions if used_rels(one) & outer):
                entered, is_enforced = _with_condition(node.child, condition, has_effects(node.child), statistics)
                yield is_enforced and _may_depend_on(outer, node.child, entered, statistics)
        elif isinstance(node, (Filter, Join)):
            yield not used_rels(node.conditions) & outer
        elif isinstance(node, Scan):
            yield from (_is_lookup(node, one, statistics) for one in node.filters if used_rels(one) & outer)


def _is_lookup(scan: Scan, condition: Expr, statistics: Statistics) -> bool:
    match condition:
        case Compare(op="==", left=Column(rel=scan.rel)) | Compare(op="==", right=Column(rel=scan.rel)):
            return True
        case Compare(op="==") | InList():
            return any(condition in path.used for path in paths(scan, statistics))
    return False


def _with_condition(derived: Derived, condition: Expr, acts: bool, statistics: Statistics) -> tuple[Derived, bool]:
    """A subquery with a condition on its outputs moved inside, and whether all its rows then meet the condition.

    `acts` says whether the subquery has effects.
    """
    if not may_move(condition) or (derived.is_barrier and not is_leakproof(condition, derived.rel)):
        return derived, False
    if acts and any(isinstance(part, Plan) and derived.rel in used_rels(part) for part in walk(condition)):
        return derived, False
    mover = _Mover(derived, condition, acts, statistics)
    return _with(derived, plan=mover.into(derived.plan)), mover.is_enforced


class _Mover:
    """Moves one condition through the nodes of a subquery. `is_enforced` turns false if a branch does not take it."""

    def __init__(self, derived: Derived, condition: Expr, acts: bool, statistics: Statistics) -> None:
        self._rel, self._is_barrier = derived.rel, derived.is_barrier
        self._condition, self._acts, self._statistics = condition, acts, statistics
        self.is_enforced = True

    @recursive
    def into(self, plan: Plan) -> Any:
        """A rows node with the condition applied to its input."""
        match plan:
            case Cut() | Sort() | Limit(limit=None, offset=None):
                return _with(plan, child=self.into(plan.child))
            case With():
                return _with(plan, body=self.into(plan.body))
            case Distinct() if self._selects_groups(plan, plan.on):
                return _with(plan, child=self.into(plan.child))
            case SetOperation() if self._passes(plan):
                left, right = self.into(plan.left), self.into(plan.right)
                if plan.op == "UNION" and plan.every and (_is_empty(left) or _is_empty(right)):
                    return right if _is_empty(left) else left
                return _with(plan, left=left, right=right)
            case Project() if (stream := self._below(plan)) is not None:
                return _with(plan, child=stream)
        self.is_enforced = False
        return plan

    def _passes(self, plan: SetOperation) -> bool:
        if plan.op == "EXCEPT" and (self._acts or not is_leakproof(self._condition, self._rel)):
            return False  # PostgreSQL moves nothing into EXCEPT, so the move must not be observable.
        return (plan.op == "UNION" and plan.every) or self._selects_groups(plan, None)

    def _selects_groups(self, plan: Plan, keys: Container[int] | None) -> bool:
        def key_type(expr: Expr) -> SqlType | None:
            if isinstance(expr, Column) and expr.rel == self._rel and (keys is None or expr.index in keys):
                return output_columns(plan)[expr.index].type
            return None

        return selects_whole_groups(self._condition, {self._rel}, key_type)

    def _below(self, plan: Project) -> Plan | None:
        """The input of a select list with the condition, or None if it must stay outside."""
        used: list[Expr] = []

        def output(expr: Expr) -> Expr | None:
            if not (isinstance(expr, Column) and expr.rel == self._rel):
                return None
            used.append(plan.exprs[expr.index])
            return used[-1]

        condition, stream, rels = rewrite(self._condition, output), plan.child, provided_rels(plan.child)
        if holds_plan(tuple(used)) or not may_move(condition) or (self._acts and is_volatile(condition)):
            return None
        if self._is_barrier and not all(is_leakproof(condition, rel) for rel in rels):
            return None
        if may_fail_by_row(condition, rels) and not (self._acts or isinstance(stream, Scan)):
            return None
        if sum(1 for _ in walk(tuple(used))) - len(used) > MOST_COPIED_NODES:
            return None
        if any(type(one) is not Column and used_rels(one) for one in used) and self._is_large():
            return None
        if not rels or (used_rels(condition) & rels and all(map(used_rels, used))):
            return push(stream, [condition])
        return _with_constants(stream, condition, self._statistics)

    def _is_large(self) -> bool:
        calls = {part for part in walk(self._condition) if type(part) is Call and self._rel in used_rels(part)}
        return len(calls) > _MOST_CALLS


def _with_constants(stream: Plan, condition: Expr, statistics: Statistics) -> Plan:
    """Apply a condition in which constant outputs, such as the tag of a UNION branch, may decide some parts."""
    for part in conjuncts(simplified(condition, statistics)):
        if used_rels(part) & provided_rels(stream):
            stream = push(stream, [part])
        elif part != true():
            stream = Filter(stream, (part,), is_one_time=True)
    return stream


def _is_empty(query: Plan) -> bool:
    match query:
        case Project(child=Filter(conditions=(Const(value=False | None),))):
            return may_move(query)
    return False
