"""Binds common table expressions (CTEs), including recursive, correlated and data-modifying ones.

A CTE is computed once, unless `rules.subqueries.single_use_tables` merges it into its reader. An unread CTE is computed only if it
modifies data. SEARCH, CYCLE and mutual recursion are not supported.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import field, replace
from graphlib import CycleError, TopologicalSorter
from typing import TYPE_CHECKING

from exdbsql.engine.query.functions.aggregates import is_aggregate_name
from exdbsql.engine.query.ir.expressions import Const
from exdbsql.engine.query.ir.plan import (
    CteScan,
    Gathered,
    OutputColumn,
    Plan,
    Recursive,
    With,
    output_columns,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.statements import Change
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.outputs import convert_outputs, settle
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema import sqlstate
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax import tree
from exdbsql.schema.versioning.overrides import overridable

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.queries.query import QueryBinder


@lazy_dataclass(frozen=True)
class CommonTable:
    """A common table expression that is in scope. `columns` is None for a change without RETURNING."""

    number: int
    columns: tuple[OutputColumn, ...] | None
    table_rel: int | None = None
    is_materialized: bool | None = None
    definition: Plan | None = None

    def read(self, scope: Scope, node: syntax.TableRef, alias: str, rel: int) -> Plan:
        """The plan of a reference in FROM, added to the scope."""
        if self.columns is None:
            message = f'WITH query "{node.parts[0]}" does not have a RETURNING clause'
            raise scope.context.error(node, message, sqlstate.FEATURE_NOT_SUPPORTED)
        scope.add_item(node, alias, rel, self.columns)
        scope.context.has_queries_in_from = True
        width = len(self.columns)
        return CteScan(rel, self.number, alias, width, self.table_rel, self.is_materialized, self.definition)


@lazy_dataclass()
class BoundTable:
    """One common table: its plan, or the statement that changes a table."""

    number: int
    name: str
    part: Plan | Change
    table_rel: int | None = None


@lazy_dataclass()
class CommonTables:
    """Binds WITH clauses. `made` lists each table after those that it reads."""

    context: StatementContext
    made: list[BoundTable] = field(default_factory=list)

    def define(
        self,
        node: syntax.With | None,
        outer: QueryBinder,
        parent: Scope | None,
        bind_change: Callable[[syntax.Change, QueryBinder], Change] | None = None,
    ) -> QueryBinder:
        """Bind the tables of a clause, and return a query binder that has them in scope.

        `bind_change` binds a data-modifying statement. Only the outermost clause of a statement has it.
        """
        if node is None:
            return outer
        inner = outer.nested()
        for cte in self.in_order(node):
            number = self.context.new_cte()
            if isinstance(cte.statement, syntax.Query):
                inner.ctes[cte.name] = self._query(cte, cte.statement, number, inner, parent, node.is_recursive)
                continue
            assert isinstance(cte.statement, syntax.Change)
            if bind_change is None:
                message = "WITH clause containing a data-modifying statement must be at the top level"
                raise self.context.error(cte, message, sqlstate.FEATURE_NOT_SUPPORTED)
            if node.is_recursive and cte.name in free_names(cte.statement):
                message = f'recursive query "{cte.name}" must not contain data-modifying statements'
                raise self.context.error(cte, message, sqlstate.INVALID_RECURSION)
            change = bind_change(cte.statement, self.define(cte.statement.with_, inner, parent))
            self.made.append(BoundTable(number, cte.name, change))
            columns = None if change.returning is None else self._columns(cte, change.returning.columns, nullable=True)
            inner.ctes[cte.name] = CommonTable(number, columns, definition=Gathered(change.source))
        return inner

    def around(self, body: Plan) -> Plan:
        """`body` with the tables that it needs, directly or through others."""
        used, kept = _scanned(body), []
        for table in reversed(self.made):
            if table.number in used and isinstance(table.part, Plan):
                used |= _scanned(table.part)
                kept.append(((table.number, table.name, table.part), table.table_rel))
        if not kept:
            return body
        ctes, table_rels = zip(*reversed(kept), strict=True)
        return With(ctes, body, table_rels)

    @overridable
    def in_order(self, node: syntax.With) -> Sequence[syntax.CommonTable]:
        """The tables in the order in which they can be bound. With RECURSIVE, a table may read a later one."""
        named: dict[str, syntax.CommonTable] = {}
        for cte in node.tables:
            if named.setdefault(cte.name, cte) is not cte:
                message = f'WITH query name "{cte.name}" specified more than once'
                raise self.context.error(cte, message, sqlstate.DUPLICATE_ALIAS)
        if not node.is_recursive or len(named) == 1:
            return node.tables
        needs = {
            name: [other for other in free_names(cte.statement) if other != name and other in named]
            for name, cte in named.items()
        }
        names = list(named)
        reads_ahead = any(names.index(other) > at for at, name in enumerate(names) for other in needs[name])
        if not reads_ahead:
            return node.tables
        try:
            return [named[name] for name in TopologicalSorter(needs).static_order()]
        except CycleError:
            raise self.context.unsupported(node, "mutual recursion between WITH items") from None

    def _query(
        self,
        cte: syntax.CommonTable,
        query: syntax.Query,
        number: int,
        queries: QueryBinder,
        parent: Scope | None,
        may_recurse: bool,
    ) -> CommonTable:
        if may_recurse and cte.name in free_names(query):
            plan = self._recursive(cte, query, number, queries, parent)
        else:
            plan = settle(self.context, queries.bind(query, parent))
        table_rel = self.context.new_rel() if used_rels(plan) else None
        self.made.append(BoundTable(number, cte.name, plan, table_rel))
        return CommonTable(number, self._columns(cte, output_columns(plan)), table_rel, cte.materialized, plan)

    def _columns(
        self, cte: syntax.CommonTable, columns: Sequence[OutputColumn], *, nullable: bool = False
    ) -> tuple[OutputColumn, ...]:
        if len(cte.columns) > len(columns):
            message = (
                f'WITH query "{cte.name}" has {len(columns)} columns available but {len(cte.columns)} columns specified'
            )
            raise self.context.error(cte, message, sqlstate.INVALID_COLUMN_REFERENCE)
        names = *cte.columns, *(column.name for column in columns[len(cte.columns) :])
        return tuple(
            OutputColumn(name, c.type, c.nullable or nullable, c.origin, c.domain)
            for name, c in zip(names, columns, strict=True)
        )

    def _recursive(
        self, cte: syntax.CommonTable, query: syntax.Query, number: int, outer: QueryBinder, parent: Scope | None
    ) -> Plan:
        union = self._checked_union(cte.name, query)
        queries = self.define(union.with_, outer, parent).nested()
        base = settle(self.context, queries.bind(union.left, parent))
        # The step may append elements that do not fit the modifiers of the first ones.
        first = [
            replace(c, type=c.type.unconstrained) if c.type and c.type.is_array else c for c in output_columns(base)
        ]
        columns = self._columns(cte, [replace(c, origin=None) for c in first], nullable=True)
        table_rel = self.context.new_rel()
        queries.ctes[cte.name] = CommonTable(number, columns, table_rel, definition=base)
        bound = queries.bind(union.right, parent)
        step = self._matching(union, cte.name, columns, bound)
        pairs = zip(columns, output_columns(bound), strict=True)
        columns = tuple(a if a.domain == b.domain else replace(a, domain=None) for a, b in pairs)
        return Recursive(number, table_rel, base, step, not union.is_all, columns)

    def _checked_union(self, name: str, query: syntax.Query) -> syntax.SetOperation:
        def invalid(node: syntax.Node, message: str) -> Exception:
            return self.context.error(node, message, sqlstate.INVALID_RECURSION)

        if not isinstance(query, syntax.SetOperation) or query.op != "UNION":
            form = "non-recursive-term UNION [ALL] recursive-term"
            raise invalid(query, f'recursive query "{name}" does not have the form {form}')
        clauses = {"ORDER BY": query.order, "OFFSET": query.offset, "LIMIT": query.limit, "FOR UPDATE": query.locks}
        for clause in (clause for clause, content in clauses.items() if content):
            raise self.context.unsupported(query, f"{clause} in a recursive query")
        reference = f'recursive reference to query "{name}" must not appear'
        if name in free_names(query.left):
            raise invalid(query.left, f"{reference} within its non-recursive term")
        if query.with_ is not None and name in free_names(query.with_):
            raise invalid(query.with_, f"{reference} within a subquery")
        if list(free_names(query.right)).count(name) > 1:
            raise invalid(query.right, f"{reference} more than once")
        if isinstance(query.right, syntax.Select) and _has_aggregates(query.right):
            raise invalid(query.right, "aggregate functions are not allowed in a recursive query's recursive term")
        return query

    def _matching(self, node: syntax.SetOperation, name: str, columns: tuple[OutputColumn, ...], step: Plan) -> Plan:
        found = output_columns(step)
        if len(found) != len(columns):
            raise self.context.error(
                node.right, "each UNION query must have the same number of columns", sqlstate.SYNTAX_ERROR
            )
        for i, (a, b) in enumerate(zip(columns, found, strict=True)):
            stand_ins = [Const(a.type, True, None), Const(b.type, True, None)]
            _, target = operators.unify(self.context, node, stand_ins, "UNION")
            assert a.type is not None
            if target is not None and target.name != a.type.name and not (target.is_text and a.type.is_text):
                raise self.context.error(
                    node,
                    f'recursive query "{name}" column {i + 1} has type {a.type} in non-recursive term '
                    f"but type {target} overall",
                    sqlstate.DATATYPE_MISMATCH,
                    "cast the output of the non-recursive term to the correct type",
                )
        return convert_outputs(self.context, step, [c.type for c in columns])


def _scanned(plan: Plan) -> set[int]:
    return {item.cte for item in walk(plan) if isinstance(item, CteScan)}


def free_names(root: syntax.Node) -> Iterator[str]:
    """The unqualified table names that a tree reads and that none of its WITH clauses defines, once for each use."""
    todo: list[tuple[syntax.Node, frozenset[str]]] = [(root, frozenset())]
    while todo:
        node, defined = todo.pop()
        if isinstance(node, syntax.TableRef):
            if len(node.parts) == 1 and node.parts[0] not in defined:
                yield node.parts[0]
        elif isinstance(node, syntax.With):
            names = [cte.name for cte in node.tables]
            todo += [
                (cte, defined.union(names if node.is_recursive else names[:i])) for i, cte in enumerate(node.tables)
            ]
        elif not isinstance(node, syntax.LockingClause):
            with_ = node.with_ if isinstance(node, syntax.Statement) else None
            inside = defined if with_ is None else defined.union(cte.name for cte in with_.tables)
            target = node.table if isinstance(node, syntax.Change) else None
            todo += [(part, defined if part is with_ else inside) for part in tree.children(node) if part is not target]


def _has_aggregates(select: syntax.Select) -> bool:
    """Whether a query has aggregates outside of its subqueries."""
    parts = tree.walk(select, lambda node: node is select or not isinstance(node, syntax.Statement))
    return any(isinstance(node, syntax.Call) and is_aggregate_name(node.name) and not node.over for node in parts)
