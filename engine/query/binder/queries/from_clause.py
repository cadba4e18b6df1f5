"""Binds FROM: tables, views, subqueries, common table expressions, functions, and the joins between them.

`sampled` binds TABLESAMPLE as a filter of the scan. There are no pages, so SYSTEM chooses single rows as BERNOULLI
does.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from exdbsql.engine.query.binder.clause import SubqueryBinder
from exdbsql.engine.query.binder.expressions import NodeBinder
from exdbsql.engine.query.binder.functions.table_functions import FunctionsInFrom
from exdbsql.engine.query.binder.queries.locking_clauses import InheritedClause, Locking, locked_tables
from exdbsql.engine.query.binder.queries.policies import secured_scan
from exdbsql.engine.query.binder.routines.user_operators import require_built_in
from exdbsql.engine.query.binder.routines.variables import transition_table
from exdbsql.engine.query.binder.row_types import type_of_view
from exdbsql.engine.query.binder.scalars.whole_rows import with_markers
from exdbsql.engine.query.binder.system.system_columns import key_of, needs_row_ids, scan_of
from exdbsql.engine.query.binder.system.system_relations import system_relation
from exdbsql.engine.query.functions.conversions import common_type, convert, retyped
from exdbsql.engine.query.ir.expressions import Call, Coalesce, Expr, ScalarSubquery, conjuncts, python_call
from exdbsql.engine.query.ir.plan import (
    Derived,
    Filter,
    Join,
    OneRow,
    OutputColumn,
    Plan,
    Project,
    output_columns,
    used_rels,
)
from exdbsql.engine.query.library.sampling import is_sampled, sample_fraction, sample_seed
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.alternatives import unify_alternatives
from exdbsql.engine.query.semantics.name_log import referent
from exdbsql.engine.query.semantics.outputs import settle
from exdbsql.engine.query.semantics.scope import (
    Scope,
    Source,
    Visible,
    alias_of,
    joined_source,
    renamed,
    schemas_of,
    table_source,
)
from exdbsql.schema import sqlstate
from exdbsql.schema.lexer.stored_names import QUERY_OF
from exdbsql.schema.model.names.search_path import ALL_NAMES, note_names
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.table import View
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE, SqlType
from exdbsql.schema.versioning.overrides import bind_stored

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.queries.query import QueryBinder


class FromBinder:
    """Builds the join tree of one FROM clause, and fills its scope. `locking` has the query's locking clauses.

    Attributes:
        around: the scope that a join condition sees besides its own tables.
    """

    def __init__(self, scope: Scope, queries: QueryBinder, locking: Locking | None = None) -> None:
        self.context = scope.context
        self.scope = scope
        self.queries = queries
        self.around = scope.copy() if scope.sources else scope.parent  # The target of a change is in the scope.
        self._locking = locking

    def bind(self, items: Sequence[syntax.FromItem]) -> Plan:
        """The plan for a FROM clause; one empty row where there is none."""
        plan: Plan | None = None
        for item in items:
            before = len(self.scope.sources)
            right = self.item(item)
            self.scope.check_names(0, before, item)
            plan = right if plan is None else Join("inner", plan, right, ())
        return OneRow() if plan is None else plan

    @recursive
    def item(self, node: syntax.FromItem) -> Plan:
        """One item of FROM, added to the scope."""
        if isinstance(node, syntax.Join):
            return _JoinBinder(self).bind(node)
        plan = self._relation(node)
        if self.context.name_log is not None:
            source = self.context.name_log.sources[node.start] = self.scope.relations[-1]
            source.item = node
        return plan

    def _relation(self, node: syntax.FromItem) -> Plan:
        if isinstance(node, syntax.TableRef):
            scan = self._table(node)
            return scan if node.sample is None else sampled(self.queries, self.scope, scan, node.sample)
        if isinstance(node, syntax.DerivedTable):
            return self._derived(node)
        assert isinstance(node, syntax.FunctionTable)
        for call in (one.call for one in node.functions if isinstance(one.call, syntax.Call)):
            self.context.names.require_database(call.database)
        return FunctionsInFrom(self.queries.expressions(self.scope, "functions in FROM")).bind(node)

    def _table(self, node: syntax.TableRef) -> Plan:
        alias, rel = alias_of(node), self.context.new_rel()
        cte = self.queries.ctes.get(node.parts[0]) if len(node.parts) == 1 else None
        if cte is not None:
            return cte.read(self.scope, node, alias, rel)
        if (transition := transition_table(self.scope, node, alias, rel)) is not None:
            return transition
        if node.parts[:-1] == (QUERY_OF,):
            return self._materialized_query(node, alias, rel)
        system = system_relation(self.scope, node, alias, rel)
        if system is not None:
            return system
        view = self.context.view(node)
        return self._stored_table(alias, rel, node) if view is None else self.view(view, alias, rel, node)

    def _materialized_query(self, node: syntax.TableRef, alias: str, rel: int) -> Plan:
        """The plan of a materialized view's stored query. Only its owner may run it."""
        context, name = self.context, node.parts[-1]
        view, path = context.dictionary.tables.get(name), context.names.path
        if view is None or view.query is None or path.is_stored or not context.names.in_database(name):
            raise context.error(node, f'materialized view "{name}" does not exist', sqlstate.UNDEFINED_TABLE)
        note_names(ALL_NAMES)  # The plan also depends on the owner.
        context.dictionary.access.require_owner(path.user, ObjectKey("table", name))
        inner, plan = bind_stored(self.queries.bind_materialized, view.query)
        context.adopt(inner)
        self.scope.add_item(node, alias, rel, self._result_columns(rel, plan, None))
        return Derived(rel, plan, alias, len(output_columns(plan)))

    def _stored_table(self, alias: str, rel: int, node: syntax.TableRef) -> Plan:
        table = self.context.table(node, None)
        source = table_source(table, alias, rel)
        source.on_read = self.context.require_reads(table, source.names)
        source.names = renamed(self.context, source.names, node.alias)
        self.scope.add(source)
        keyed = bool(node.sample and not table.primary_key) or needs_row_ids(self.context, table)
        scan = scan_of(source, keyed=keyed, only=node.only)
        if table.name not in self.context.dictionary.policies:
            return scan
        return secured_scan(self.queries, scan, source, is_locked=bool(self._locking and self._locking.covers(alias)))

    def view(self, view: View, alias: str, rel: int, node: syntax.TableRef) -> Plan:
        """A view is its query, bound for itself: it sees neither the statement's literals nor its common tables."""
        inherited = self._inherited(alias, is_view=True)
        inner, plan = self.queries.bind_text(view.query, rel, inherited, self.context.role_in(view))
        columns = list(self._result_columns(rel, plan, inherited))
        for i, (name, column) in enumerate(zip(view.columns, columns, strict=False)):
            columns[i] = OutputColumn(name, column.type, column.nullable, domain=column.domain)
        source = self.scope.add_item(node, alias, rel, columns)
        source.row_type = kind = type_of_view(self.context.dictionary, view, plan, len(columns))
        source.on_read = self.context.require_reads(view, kind.shape.names)
        self.context.take_over(inner, view)
        locked_tables(self.context).extend(locked_tables(inner))
        if inherited is not None:
            self.context.require(view, "UPDATE", columns=())
        source.schemas, oid = schemas_of(view), self.context.dictionary.oid_of.relation(view.name)
        # PostgreSQL names the view as the origin, and not the tables under it.
        source.origins = [(oid, number) for number in range(1, len(source.names) + 1)] if oid else []
        is_barrier = (view.name, "security_barrier") in self.context.dictionary.access.view_options
        return Derived(rel, plan, alias, len(output_columns(plan)), is_barrier=is_barrier)

    def _derived(self, node: syntax.DerivedTable) -> Plan:
        name = node.alias and node.alias.name
        inherited = self._inherited(name or "", is_view=False)
        visible = self.scope if node.lateral else self.scope.parent
        plan = settle(self.context, self.queries.bind(node.query, visible, inherited))
        rel = self.context.new_rel()
        alias = name or f"subquery_{rel}"
        lateral = node.lateral and bool(used_rels(plan) & self.scope.rels())
        self.scope.add_item(node, alias, rel, self._result_columns(rel, plan, inherited))
        return Derived(rel, plan, alias, len(output_columns(plan)), lateral)

    def _inherited(self, alias: str, *, is_view: bool) -> InheritedClause | None:
        return None if self._locking is None else self._locking.for_query(alias, is_view=is_view)

    def _result_columns(self, rel: int, plan: Plan, inherited: InheritedClause | None) -> Sequence[OutputColumn]:
        """Register a view or subquery, and return its columns."""
        self.context.has_queries_in_from = True
        if self._locking is not None and inherited is not None:
            self._locking.add_query(rel, inherited)
        return output_columns(plan)


class _Mark(NamedTuple):
    """The lengths of a scope's lists. All that a FROM item adds to the scope comes after them."""

    relations: int
    sources: int
    visible: int

    @classmethod
    def of(cls, scope: Scope) -> _Mark:
        return cls(len(scope.relations), len(scope.sources), len(scope.visible))


class _JoinBinder:
    """Binds a join and the joins on its left side, which all begin at the same table.

    This covers their conditions, the columns that USING merges, and their aliases.
    """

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
        if own is None or target is None or own.name == target.name or own.is_text:
            return chosen
        if target.is_integer and (self._context.names.path.is_stored or self._context.variables is not None):
            return chosen  # Stored views and routines rely on this type.
        if target.is_integer and node.kind == "inner":
            return b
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


def sampled(queries: SubqueryBinder, scope: Scope, scan: Plan, node: syntax.TableSample) -> Plan:
    """A sample of the relation that was added to the scope last."""
    context, source, method = scope.context, scope.relations[-1], ".".join(node.method)
    if source.table is None or source.system is None:
        raise context.unsupported(node, "TABLESAMPLE on a relation other than a stored table or materialized view")
    if method.removeprefix("pg_catalog.") not in ("system", "bernoulli"):
        raise context.error(node, f"tablesample method {method} does not exist", sqlstate.UNDEFINED_OBJECT)
    if len(node.args) != 1:
        raise context.error(node, f"tablesample method {method} requires 1 argument, not {len(node.args)}", "2202H")
    binder = NodeBinder(context, Scope(context, scope.parent), queries, "TABLESAMPLE")
    percentage, *repeatable = (
        operators.assigned(context, one, binder.bind(one), DOUBLE, "TABLESAMPLE")
        for one in (node.args[0], node.seed)
        if one is not None
    )
    fraction = _once(_call(DOUBLE, sample_fraction, percentage))
    seed = _once(_call(DOUBLE, sample_seed, *repeatable, volatility="immutable" if repeatable else "volatile"))
    return Filter(
        scan, (_call(BOOLEAN, is_sampled, fraction, seed, *key_of(source), *filter(None, [source.system.leaf])),)
    )


def _call(result: SqlType, function: Callable[..., Any], *args: Expr, volatility: str = "immutable") -> Call:
    return replace(python_call(function, result, False, function.__name__, *args, strict=False), volatility=volatility)


def _once(value: Call) -> Expr:
    """A subquery is not evaluated again for each row."""
    return ScalarSubquery(DOUBLE, True, Project(OneRow(), (value,), (OutputColumn(value.name, DOUBLE, False),), 1))
