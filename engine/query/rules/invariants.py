"""Verifies that a rewrite of a plan keeps its locking clauses and security barriers, and repeats no volatile call.

Such a mistake would rarely change a result. A rule may remove a volatile call or a whole view that need not run.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from exdbsql.engine.query.ir.expressions import Call, Exists, Expr
from exdbsql.engine.query.ir.plan import Aggregate, Derived, Limit, Plan, Project, Scan, rewrite, used_rels, walk
from exdbsql.engine.query.ir.statements import Change, as_tuple
from exdbsql.engine.query.ir.volatility import is_volatile_call, without_fixed_subquery
from exdbsql.schema.errors import InternalError


def needs_check(part: object) -> bool:
    """Whether a query or a change has a locking clause, a security barrier or a volatile call."""
    return any(
        is_volatile_call(node) if kind is Call else node.locks if kind is Limit else node.is_barrier
        for node in walk(as_tuple(part))
        if (kind := type(node)) is Call or kind is Limit or kind is Derived
    )


def checked[Part: Plan | Change](before: Part, after: Part) -> Part:
    """Return `after`, or raise XX000 if it is no valid rewrite of `before`."""
    old, new = list(walk(as_tuple(before))), list(walk(as_tuple(after)))
    for lost in (wanted := _locks(old)).keys() - _locks(new).keys():
        raise InternalError(f'the planner lost a locking clause of table "{wanted[lost]}"')
    hidden = _hidden_scans(old)
    for rel in (hidden.keys() & _scans(new).keys()) - _hidden_scans(new).keys():
        raise InternalError(f'the planner lost the security barrier of view "{hidden[rel]}"')
    has_more = sum(map(is_volatile_call, new)) > sum(map(is_volatile_call, old))
    # As in PostgreSQL, min and max may each become a subquery with a copy of the conditions.
    if has_more and _aggregates(old) <= _aggregates(new) and _calls(after) > _calls(before):
        raise InternalError("the planner repeated the call of a volatile function")
    return after


def _locks(nodes: Sequence[Any]) -> dict[int, str]:
    """Two clauses can be equal, so identity decides."""
    return {id(lock): lock.table for node in nodes if type(node) is Limit for lock in node.locks}


def _hidden_scans(nodes: Sequence[Any]) -> dict[int, str]:
    """The relations that are read only behind a barrier, each with the name of that view."""
    views = tuple(node for node in nodes if type(node) is Derived and node.is_barrier)
    outside = _scans(nodes) - _scans(walk(views))
    return {rel: view.alias for view in views for rel in _scans(walk(view)) if rel not in outside}


def _scans(nodes: Iterable[Any]) -> Counter[int]:
    return Counter(node.rel for node in nodes if type(node) is Scan)


def _aggregates(nodes: Iterable[Any]) -> set[int]:
    return {node.rel for node in nodes if type(node) is Aggregate}


def _calls(part: object) -> int:
    return sum(map(is_volatile_call, walk(rewrite(as_tuple(part), _per_row))))


def _per_row(expr: Expr) -> Expr | None:
    """The copies of an uncorrelated subquery share one run, and EXISTS ignores its outputs. Neither counts."""
    if isinstance(expr, Exists) and isinstance(expr.plan, Project) and used_rels(expr):
        return replace(expr, plan=rewrite(expr.plan.child, _per_row))
    return without_fixed_subquery(expr)
