"""Merges simple views and subqueries in FROM into their parent query (PostgreSQL's subquery pull-up).

The subquery's tables and conditions join those of the parent, and its outputs replace the references to its columns.
The rule must see every reference, so it applies to whole queries and changes. A subquery stays if:

1. It groups, sorts or limits its rows, or has DISTINCT, a window, a set operation or a set function in its outputs.
2. It is a security barrier, locks rows, or calls a volatile function or a function of the program.
3. It only reads a function. A subquery keeps those rows, whereas a bare call runs each time.
4. The parent would repeat large outputs. Nested subqueries could then grow exponentially.
5. An outer join may replace its row with NULLs, and `_null_extended` cannot do that for an output.
6. It is LATERAL, and its references to other relations cannot become conditions of its join.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.ir.expressions import (
    Call,
    Case,
    Column,
    Const,
    Expr,
    IsNull,
    Param,
    null,
    true,
)
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    CteScan,
    Derived,
    Filter,
    GroupingSets,
    Join,
    OneRow,
    Plan,
    Project,
    ProjectSet,
    Scan,
    Window,
    holds_plan,
    provided_rels,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.statements import STATEMENT_FIELDS, Change, Delete, Merge, Update, as_tuple, map_children
from exdbsql.engine.query.ir.volatility import called_routines, may_move, needs_guard
from exdbsql.engine.query.rules.common import Statistics, map_part
from exdbsql.engine.query.rules.conditions.guarantees import without_conditions_on
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN

MOST_COPIED_NODES: Final = 400
_MOST_RELATIONS: Final = 32
"""A subquery with more relations stays, because the time to plan a join grows faster than its size."""


class _Output(NamedTuple):
    """What replaces a column of a merged subquery: here, and above an outer join that may find no row."""

    expr: Expr
    extended: Expr


type _Outputs = dict[tuple[int, int], _Output]
"""By relation and position."""


def apply[Part: Plan | Change](part: Part, statistics: Statistics) -> Part:
    """Flatten a whole query or change, the innermost subqueries first."""

    def flattened(query: Any, field: str) -> Any:
        stream = getattr(query, field)
        if not _has_subquery(stream):
            return query
        merged, outputs = _Parent(query, stream, statistics).merged(stream, is_nullable=False)
        return query if merged is stream else _over(query, field, merged, outputs)

    part = map_part(part, lambda node: flattened(node, "child") if type(node) is Project else node)
    changed: Part = flattened(part, "source") if isinstance(part, (Update, Delete, Merge)) else part
    return changed


class _Parent:
    """One query or change, into which subqueries merge."""

    def __init__(self, query: Project | Update | Delete | Merge, stream: Plan, statistics: Statistics) -> None:
        self._statistics = statistics
        self._uses = Counter((node.rel, node.index) for node in walk(as_tuple(query)) if type(node) is Column)
        self._target_rel = None if isinstance(query, Project) else query.target_rel
        while isinstance(stream, _WITH_CHILD):
            stream = stream.child
        self._from_clause = stream
        self._rels = provided_rels(stream)

    @recursive
    def merged(self, stream: Plan, *, is_nullable: bool) -> tuple[Plan, _Outputs]:
        """A stream with its subqueries merged, and their outputs. `is_nullable`: an outer join may null-extend it."""
        if isinstance(stream, Join):
            return self._join(stream, is_nullable)
        if isinstance(stream, _WITH_CHILD):
            child, outputs = self.merged(stream.child, is_nullable=is_nullable)
            if child is stream.child:
                return stream, outputs
            stream = _over(stream, "child", child, outputs)
            return _filtered(child, stream.conditions) if isinstance(stream, Filter) else stream, outputs
        is_independent = isinstance(stream, Derived) and not (stream.lateral and used_rels(stream) & self._rels)
        found = self._opened(stream, is_nullable) if is_independent else None
        return found if found and (provided_rels(found[0]) or stream is self._from_clause) else (stream, {})

    def _join(self, join: Join, is_nullable: bool) -> tuple[Plan, _Outputs]:
        if not is_nullable and (found := self._without_single_row(join)):
            return found
        left, of_left = self.merged(join.left, is_nullable=is_nullable or join.kind == "full")
        right, lifted = _substituted(join.right, of_left), list[Expr]()
        is_nullable = is_nullable or join.kind != "inner"
        if join.kind != "full" and (lateral := self._lateral(right, provided_rels(left), is_nullable)):
            right, of_right, lifted = lateral
        else:
            right, of_right = self.merged(right, is_nullable=is_nullable)
        if left is join.left and right is join.right:
            return join, {}
        own = [one for one in _substituted(join.conditions, of_left | of_right) if one != true()]
        of_left = _extended(of_left) if join.kind == "full" else of_left
        of_right = of_right if join.kind == "inner" else _extended(of_right)
        return replace(join, left=left, right=right, conditions=(*lifted, *own)), of_left | of_right

    def _without_single_row(self, join: Join) -> tuple[Plan, _Outputs] | None:
        """Replace a join with a subquery that has only a select list by its other side."""
        always_matches = join.kind == "left" and join.conditions == (true(),)
        if not (_is_single_row(join.left) or _is_single_row(join.right)) or used_rels(join) & self._rels:
            return None
        if (join.kind == "inner" or always_matches) and _is_single_row(join.right):
            rows, outputs = self.merged(join.left, is_nullable=False)
            right = _substituted(join.right, outputs)
            if not (found := self._opened(right, is_nullable=False)):
                return replace(join, left=rows, right=right, conditions=_substituted(join.conditions, outputs)), outputs
        elif join.kind == "inner" and _is_single_row(join.left):
            if not (found := self._opened(join.left, is_nullable=False)):
                return None
            rows, outputs = self.merged(_substituted(join.right, found[1]), is_nullable=False)
        else:
            return None
        outputs |= found[1]
        return _filtered(rows, _substituted(join.conditions, outputs)), outputs

    def _lateral(self, plan: Plan, left: frozenset[int], is_nullable: bool) -> tuple[Plan, _Outputs, list[Expr]] | None:
        """The stream and the outputs of a LATERAL subquery, and its conditions on the left side of its join."""
        needed = used_rels(plan) & self._rels if isinstance(plan, Derived) and plan.lateral else None
        if not needed or not needed <= left:
            return None
        found = self._opened(plan, is_nullable)
        if not found or not provided_rels(found[0]) or needs_guard(found[0]):
            return None
        lifted: list[Expr] = []
        stream = without_conditions_on(found[0], left, lifted)
        return None if used_rels(stream) & left or holds_plan(tuple(lifted)) else (stream, found[1], lifted)

    def _opened(self, plan: Plan, is_nullable: bool) -> tuple[Plan, _Outputs] | None:
        """The stream of a subquery and the outputs that the parent reads, or None if it must stay."""
        if not isinstance(plan, Derived) or plan.is_barrier or plan.rel == self._target_rel:
            return None
        query = plan.plan
        if not (isinstance(query, Project) and _is_simple(query)):
            return None
        outputs, copied = {}, 0
        for at, expr in enumerate(query.exprs):
            if uses := self._uses[plan.rel, at]:
                copied += (uses - 1) * (sum(1 for _ in walk(expr)) - 1)
                extended = _null_extended(expr, query.child, self._statistics) if is_nullable else expr
                if extended is None or copied > MOST_COPIED_NODES:
                    return None
                outputs[plan.rel, at] = _Output(expr, extended)
        self._rels |= provided_rels(query.child)
        return query.child, outputs


_WITH_CHILD: Final = (Filter, Aggregate, GroupingSets, Window, ProjectSet)


@recursive
def _has_subquery(stream: Plan) -> bool:
    if isinstance(stream, Join):
        return _has_subquery(stream.right) or _has_subquery(stream.left)
    return _has_subquery(stream.child) if isinstance(stream, _WITH_CHILD) else isinstance(stream, Derived)


def _is_simple(query: Project) -> bool:
    source = query.child.child if isinstance(query.child, Filter) else query.child
    if isinstance(source, OneRow):  # A routine would run for each row of the parent.
        return may_move(query) and not any(called_routines(query))
    is_join_tree = isinstance(source, (Scan, Join, Derived, CteScan))
    return is_join_tree and len(provided_rels(source)) <= _MOST_RELATIONS and may_move(query)


def _is_single_row(plan: Plan) -> bool:
    return isinstance(plan, Derived) and isinstance(plan.plan, Project) and isinstance(plan.plan.child, OneRow)


def _filtered(stream: Plan, conditions: tuple[Expr, ...]) -> Plan:
    """The conditions of a subquery come first, because they may protect those of its parent."""
    conditions = tuple(one for one in conditions if one != true())
    if isinstance(stream, Filter):
        return Filter(stream.child, (*stream.conditions, *conditions))
    return Filter(stream, conditions) if conditions else stream


def _extended(outputs: _Outputs) -> _Outputs:
    return {place: _Output(one.extended, one.extended) for place, one in outputs.items()}


def _over(node: Any, field: str, stream: Plan, outputs: _Outputs) -> Any:
    """A node with `stream` as its input `field`, and with its own expressions restated over that stream."""
    return replace(_substituted(replace(node, **{field: OneRow()}), outputs), **{field: stream})


def _substituted(value: Any, outputs: _Outputs) -> Any:
    def output(expr: Expr) -> Expr | None:
        found = outputs.get((expr.rel, expr.index)) if type(expr) is Column else None
        return found.expr if found else None

    if not outputs:
        return value
    if type(value) is tuple or type(value) in STATEMENT_FIELDS:
        return map_children(value, lambda one: _substituted(one, outputs))
    return rewrite(value, output)


def _null_extended(expr: Expr, stream: Plan, statistics: Statistics) -> Expr | None:
    """An expression over a stream, restated to be NULL for the row of NULLs that an outer join adds without a match.

    An expression that is not strict is guarded by a test of a NOT NULL column. The result is None if there is none.
    """
    is_strict = all(type(part) in (Column, Const, Param) or (type(part) is Call and part.strict) for part in walk(expr))
    if is_strict and (used := used_rels(expr)) and used <= provided_rels(stream):
        return _nullable(expr)
    marker = _not_null_column(stream, statistics)
    return marker and Case(expr.type, True, ((IsNull(BOOLEAN, False, marker, True), expr),), null(expr.type))


@recursive
def _nullable(expr: Expr) -> Expr:
    if isinstance(expr, Call) and used_rels(expr):
        return replace(expr, nullable=True, args=tuple(map(_nullable, expr.args)))
    return replace(expr, nullable=True) if isinstance(expr, Column) else expr


@recursive
def _not_null_column(stream: Plan, statistics: Statistics) -> Column | None:
    match stream:
        case Scan():
            source = table_source(statistics.table(stream.table), stream.alias, stream.rel)
            if not all(source.nullable):
                at = source.nullable.index(False)
                return Column(source.types[at], True, stream.rel, at, source.names[at])
        case Filter(child=preserved) | Join(kind="left", left=preserved):
            return _not_null_column(preserved, statistics)
        case Join(kind="inner"):
            return _not_null_column(stream.left, statistics) or _not_null_column(stream.right, statistics)
    return None
