"""Binds the locking clauses of a SELECT, at any depth of a statement.

The key of each locked table becomes hidden output columns. FOR NO KEY UPDATE is treated as FOR UPDATE, and FOR
KEY SHARE as FOR SHARE. DISTRIBUTED tables are rejected, because their unchanged rows would be sent to other nodes. As
in PostgreSQL, so are grouped queries and the nullable side of an outer join.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from sqlglot import exp

from exdbsql.engine.query.ir.expressions import Column
from exdbsql.engine.query.ir.plan import Filter, Join, Limit, LimitWithTies, Plan, ProjectSet, RowLock, Scan
from exdbsql.engine.query.semantics.context import StatementContext, name_of
from exdbsql.engine.query.semantics.outputs import Output
from exdbsql.engine.query.semantics.scope import Scope, Source
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.table import Table, TableKind
from exdbsql.schema.types.sql_types import BIGINT

_NOT_WITH: Final = (("group", "GROUP BY clause"), ("having", "HAVING clause"), ("distinct", "DISTINCT clause"))
_LOCKED: Final = "locked tables"


def allow_locks(context: StatementContext) -> None:
    """Permit locking clauses. A stored query must not have them."""
    context.made[_LOCKED] = []


def locked_tables(context: StatementContext) -> list[Table]:
    """The tables in which the statement locks rows."""
    tables: list[Table] = context.made.get(_LOCKED, [])
    return tables


def check_lockable(node: exp.Select, *, has_aggregates: bool, has_windows: bool) -> None:
    """Reject a locking query whose result rows are not table rows."""
    reasons = [called for name, called in _NOT_WITH if node.args.get(name)]
    reasons += ["aggregate functions"] * has_aggregates + ["window functions"] * has_windows
    if reasons:
        raise NotSupportedError(f"{_clause(node.args['locks'])} is not allowed with {reasons[0]}")


def bind_locks(node: exp.Select, scope: Scope, outputs: list[Output]) -> tuple[RowLock, ...]:
    """The locks of a query. Appends their key columns to `outputs`."""
    context, clauses = scope.context, node.args["locks"]
    if _LOCKED not in context.made:
        raise NotSupportedError(f"{_clause(clauses)} in a view is not supported")
    aliases = {source.alias for source in scope.sources}
    for named in (table.this for clause in clauses for table in clause.expressions):
        if name_of(named) not in aliases:
            message = f'relation "{name_of(named)}" in {_clause(clauses)} clause not found in FROM clause'
            raise context.error(named, message, sqlstate.UNDEFINED_TABLE)
    locks = []
    for source in scope.sources:
        own = [c for c in clauses if not c.expressions or source.alias in {name_of(t.this) for t in c.expressions}]
        if own and source.table is not None:
            locks.append(_lock(source, source.table, own, outputs))
            context.require(source.table, "UPDATE")
            locked_tables(context).append(source.table)
        elif own:
            _check_ignorable(node, source, own, context)
    return tuple(locks)


def _lock(source: Source, table: Table, clauses: list[exp.Lock], outputs: list[Output]) -> RowLock:
    clause = _clause(clauses)
    if source.optional:
        raise NotSupportedError(f"{clause} cannot be applied to the nullable side of an outer join")
    if table.kind is TableKind.DISTRIBUTED:
        raise NotSupportedError(f'{clause} of the DISTRIBUTED table "{table.name}" is not supported')
    first = len(outputs)
    if table.primary_key is None:
        key = [Column(BIGINT, False, source.rel, len(table.columns), "row id")]
    else:
        key = [source.column(table.column_names.index(name)) for name in table.primary_key.columns]
    outputs += [Output(column.name, column, clauses[0], hidden=True) for column in key]
    waits = [one.args.get("wait") for one in clauses]
    option = "NOWAIT" if True in waits else "SKIP LOCKED" if False in waits else ""
    return RowLock(table.name, tuple(range(first, len(outputs))), clause == "FOR SHARE", option)


def _check_ignorable(node: exp.Select, source: Source, clauses: list[exp.Lock], context: StatementContext) -> None:
    """A locking clause ignores functions and common table expressions. Views and subqueries are not supported."""
    is_rejected = any(clause.expressions for clause in clauses)
    for item in node.find_all(exp.Table, exp.Subquery):
        alias = item.args.get("alias")
        name = item.this if alias is None else alias.this
        if item.parent_select is node and isinstance(name, exp.Identifier) and name_of(name) == source.alias:
            if isinstance(item, exp.Subquery):
                is_rejected = True
            elif isinstance(item, exp.Table) and isinstance(item.this, exp.Identifier) and context.view(item):
                raise NotSupportedError(f'{_clause(clauses)} of the view "{name_of(item.this)}" is not supported')
    if is_rejected:
        clause = _clause(clauses)
        raise NotSupportedError(f"{clause} of a subquery is not supported", hint=f"Use {clause} OF to name the tables.")


def with_row_ids(plan: Plan, locks: tuple[RowLock, ...], context: StatementContext) -> Plan:
    """Make the scans of locked tables without a primary key return their row ids."""
    match plan:
        case Scan(table=name) if any(lock.table == name for lock in locks) and not context.tables[name].primary_key:
            return replace(plan, width=plan.width + 1, keyed=True)
        case Filter() | ProjectSet():
            return replace(plan, child=with_row_ids(plan.child, locks, context))
        case Join(left=left, right=right):
            return replace(plan, left=with_row_ids(left, locks, context), right=with_row_ids(right, locks, context))
    return plan


def with_locks(plan: Plan, locks: tuple[RowLock, ...]) -> Plan:
    """Lock the result rows of a plan. With SKIP LOCKED, its LIMIT and OFFSET count only the rows that were locked."""
    if any(lock.skips for lock in locks):
        if isinstance(plan, LimitWithTies):
            raise NotSupportedError("SKIP LOCKED and WITH TIES options cannot be used together")
        if isinstance(plan, Limit):
            return replace(plan, locks=locks)
    return Limit(plan, None, None, locks)


def _clause(clauses: list[exp.Lock]) -> str:
    return "FOR UPDATE" if any(clause.args.get("update") for clause in clauses) else "FOR SHARE"
