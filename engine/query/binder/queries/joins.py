"""Binds joins: their conditions, the columns that USING merges, and their aliases."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from exdbsql.engine.query.binder.routines.user_operators import require_built_in
from exdbsql.engine.query.binder.scalars.whole_rows import with_markers
from exdbsql.engine.query.functions.conversions import common_type, convert, retyped
from exdbsql.engine.query.ir.expressions import Coalesce, Expr, conjuncts
from exdbsql.engine.query.ir.plan import Join, Plan, used_rels
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.alternatives import unify_alternatives
from exdbsql.engine.query.semantics.name_log import referent
from exdbsql.engine.query.semantics.scope import Scope, Source, Visible, joined_source, renamed
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.queries.from_clause import FromBinder


class _Mark(NamedTuple):
    """The lengths of a scope's lists. All that a FROM item adds to the scope comes after them."""

    relations: int
    sources: int
    visible: int

    @classmethod
    def of(cls, scope: Scope) -> _Mark:
        return cls(len(scope.relations), len(scope.sources), len(scope.visible))


class JoinBinder:
    """Binds a join and the joins on its left side, which all begin at the same table."""

    def __init__(self, owner: FromBinder) -> None:
        self._owner = owner
        self._context = owner.context
        self._scope = owner.scope
        self._first = _Mark.of(owner.scope)

    def bind(self, node: syntax.Join) -> Plan:
        """The plan of the join, added to the scope."""
        chain = [node]
        while isinstance(left := chain[-1].left, syntax.Join):
            chain.append(left)
        plan = self._owner.item(left)
        for join in reversed(chain):
            plan = self._join(plan, join)
        return plan

    def _join(self, left: Plan, node: syntax.Join) -> Plan:
        scope, first, middle = self._scope, self._first, _Mark.of(self._scope)
        right = self._owner.item(node.right)
        scope.check_names(first.sources, middle.sources, node.right)
        conditions = self._using(node, middle) if node.is_natural or node.using else self._on(node.on)
        if node.kind in ("left", "full"):
            right = made_optional(scope, right, scope.relations[middle.relations :], scope.sources[middle.sources :])
        if node.kind in ("right", "full"):
            relations = scope.relations[first.relations : middle.relations]
            left = made_optional(scope, left, relations, scope.sources[first.sources : middle.sources])
            if used_rels(right) & {source.rel for source in relations}:
                message = "a LATERAL subquery cannot be the right side of this join"
                raise self._context.error(node.right, message, sqlstate.INVALID_COLUMN_REFERENCE)
        if node.using_alias is not None:
            merged = scope.visible[first.visible : first.visible + len(node.using)]
            scope.sources.append(joined_source(node.using_alias, self._context.new_rel(), merged, node.using))
            scope.check_names(first.sources, len(scope.sources) - 1, node)
        if node.alias is not None:
            self._rename(node.alias)
        if node.kind == "right":
            return Join("left", right, left, conditions)
        return Join(node.kind, left, right, conditions)

    def _rename(self, alias: syntax.Alias) -> None:
        """The alias of a join hides the names of its tables."""
        assert alias.name is not None
        scope, first = self._scope, self._first
        columns = scope.visible[first.visible :]
        names = renamed(self._context, [column.name for column in columns], alias)
        scope.sources[first.sources :] = [joined_source(alias.name, self._context.new_rel(), columns, names)]
        scope.visible[first.visible :] = [replace(c, name=name) for c, name in zip(columns, names, strict=True)]

    def _on(self, condition: syntax.Expression | None) -> tuple[Expr, ...]:
        if condition is None:
            return ()
        whole, first = self._scope, self._first
        scope = Scope(
            self._context,
            self._owner.around,
            whole.relations[first.relations :],
            whole.sources[first.sources :],
            whole.visible[first.visible :],
            out_of_reach=whole.sources[: first.sources],
        )
        binder = self._owner.queries.expressions(scope, "JOIN/ON")
        return tuple(conjuncts(binder.condition(condition)))

    def _using(self, node: syntax.Join, middle: _Mark) -> tuple[Expr, ...]:
        visible, first = self._scope.visible, self._first.visible
        left, right = visible[first : middle.visible], visible[middle.visible :]
        names = node.using or [v.name for v in left if any(v.name == other.name for other in right)]
        log = self._context.name_log
        if log is not None:
            log.joins[node.start] = []
        binder = self._owner.queries.expressions(self._scope, "JOIN/USING")
        conditions: list[Expr] = []
        merged: list[Visible] = []
        for name in names:
            if any(column.name == name for column in merged):
                message = f'column name "{name}" appears more than once in USING clause'
                raise self._context.error(node, message, sqlstate.DUPLICATE_COLUMN)
            a, b = self._common_column(node, left, name, "left"), self._common_column(node, right, name, "right")
            require_built_in(binder, "=", a.expr(), b.expr())
            conditions.append(operators.comparison(self._context, node, "==", a.expr(), b.expr()))
            column = self._merged(node, a, b)
            merged.append(replace(column, leftmost=a.leftmost or a, mixes_domains=a.domain() != b.domain()))
            if log is not None:
                log.joins[node.start] += [referent(self._scope, side) for side in (a, b)]
            left = [v for v in left if v is not a]
            right = [v for v in right if v is not b]
        visible[first:] = [*merged, *left, *right]
        return tuple(conditions)

    def _common_column(self, node: syntax.Join, side: list[Visible], name: str, which: str) -> Visible:
        matches = [v for v in side if v.name == name]
        if len(matches) > 1:
            message = f'common column name "{name}" appears more than once in {which} table'
            raise self._context.error(node, message, sqlstate.AMBIGUOUS_COLUMN)
        if not matches:
            message = f'column "{name}" specified in USING clause does not exist in {which} table'
            raise self._context.error(node, message, sqlstate.UNDEFINED_COLUMN)
        return matches[0]

    def _merged(self, node: syntax.Join, a: Visible, b: Visible) -> Visible:
        if node.kind == "full":
            sides = [replace(side.expr(), nullable=True) for side in (a, b)]  # Either side may have no row.
            exprs, target = unify_alternatives(self._context, node, sides, "JOIN/USING")
            return Visible(a.name, None, 0, Coalesce(target, True, tuple(exprs)))
        chosen = b if node.kind == "right" else a
        own, target = chosen.expr().type, common_type([a.expr().type, b.expr().type])
        if own is not None and own.is_text and target is not None and target.is_text:
            return self._merged_strings(node, a, b, chosen)
        if own is None or target is None or own.name == target.name or own.is_text or target.is_integer:
            return chosen
        return Visible(a.name, None, 0, convert(replace(chosen.expr(), nullable=True), target))

    def _merged_strings(self, node: syntax.Join, a: Visible, b: Visible, chosen: Visible) -> Visible:
        sides = [replace(side.expr(), nullable=True) for side in (a, b)]
        exprs, target = unify_alternatives(self._context, node, sides, "JOIN/USING")
        if target is None or target.name == chosen.expr().known_type.name:
            return chosen
        return Visible(a.name, None, 0, retyped(exprs[chosen is b], target))


def made_optional(scope: Scope, plan: Plan, relations: Sequence[Source], sources: Sequence[Source]) -> Plan:
    """The plan of a side for which the join may find no row."""
    plan = with_markers(scope, plan, relations, sources)
    for source in (*relations, *sources):
        source.nullable = [True] * len(source.nullable)
        source.optional = True
    return plan
