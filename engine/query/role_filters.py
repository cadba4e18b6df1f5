"""Compiles a role's policies to a test of rows that need not be stored. It runs without a session."""

from collections.abc import Sequence
from typing import Any

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.definition_compiler import RoleFilter
from exdbsql.engine.query.bind_statement import planned_query
from exdbsql.engine.query.binder.queries.policies import row_conditions
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.codegen.function import compile_statement
from exdbsql.engine.query.filters.predicates import is_decided_by_key
from exdbsql.engine.query.ir.expressions import Call, Clock, Column, Expr, Param
from exdbsql.engine.query.ir.plan import Filter, FunctionScan, OutputColumn, Project, rewrite, walk
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.ir.volatility import called_routines, has_effects
from exdbsql.engine.query.semantics.context import Slot, StatementContext
from exdbsql.engine.query.statistics import DatabaseStatistics
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, with_partitions
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.types.sql_types import BIGINT, record_of
from exdbsql.schema.values.session_zone import in_utc

_ROLE_CALLS = ("current_user", "session_user", "pg_has_role")


def role_filter(table: Table, catalog: Catalog, path: SearchPath, command: str, is_new: bool) -> RoleFilter:
    """Compile the policies of a table and its partitioned ancestors. `is_new` selects WITH CHECK instead of USING.

    Raises:
        Error: a policy needs a session, or reads a table on which the role has no privilege.
    """
    dictionary, width = catalog.dictionary, len(table.columns)
    kind = record_of((column.name, column.type) for column in table.columns)
    context = StatementContext("", dictionary, Placeholders("numeric"), ())
    context.names, context.slots = Names(dictionary, path), [Slot(kind, given=True)]
    rel = context.new_rel()
    conditions = tuple(
        _for_partition(condition, level, table, rel)
        for level in (table, *ancestors_of(dictionary, table))
        for condition in row_conditions(QueryBinder(context), level, rel, command, is_new=is_new)
    )
    if not conditions:
        return RoleFilter(lambda _, rows: range(len(rows)))
    for key, privilege, view_owner, _ in context.requirements:  # Privileges on columns do not count for a site.
        dictionary.access.require(view_owner or path.user, key, privilege)
    source = FunctionScan(rel, (Call(kind, False, "rows", "{0}", (Param(kind, False, 0),)),), (width,), "rows", True)
    output = (OutputColumn("number", BIGINT, False),)
    plan = Project(Filter(source, conditions), (Column(BIGINT, False, rel, width, "number"),), output, 1)
    query = planned_query(plan, context, DatabaseStatistics(catalog, context))
    if any(map(_needs_session, walk(query))) or has_effects(query):
        raise NotSupportedError(
            f'a policy of table "{table.name}" needs a session, so it cannot apply to a confined site',
            hint="Use columns, current_user, subqueries and immutable functions.",
        )
    call = compile_statement(BoundStatement("select", query=query, columns=output), catalog).call

    def passing(transaction: Any, rows: Sequence[Row]) -> list[int]:
        return [number - 1 for (number,) in in_utc(call, transaction, (rows,))]

    read = {part.index for part in walk(conditions) if isinstance(part, Column) and part.rel == rel}
    return RoleFilter(
        passing,
        tuple(one.name for one in with_partitions(dictionary, context.tables.values())),
        is_decided_by_key(table, read),
        any(isinstance(part, Clock) for part in walk(query)),
        any(view_owner for _, _, view_owner, _ in context.requirements),
    )


def _needs_session(part: object) -> bool:
    if not isinstance(part, Call) or (part.routine is None and part.name in _ROLE_CALLS):
        return False
    if part.routine is not None:
        return any(routine.volatility != "immutable" for routine in called_routines(part))
    return part.volatility == "volatile" or "txn" in part.template


def _for_partition(condition: Expr, ancestor: Table, table: Table, rel: int) -> Expr:
    """An attached partition may have its columns in another order."""

    def moved(part: Expr) -> Expr | None:
        if isinstance(part, Column) and part.rel == rel:
            return replace(part, index=table.column_index(ancestor.columns[part.index].name))
        return None

    made: Expr = rewrite(condition, moved)
    return made
