"""Binds a statement according to its kind and optimizes its plan."""

from __future__ import annotations

from dataclasses import replace

from sqlglot import exp

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.dml import ChangeBinder
from exdbsql.engine.query.binder.query import QueryBinder, settle
from exdbsql.engine.query.binder.with_clause import CHANGES, CommonTables
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import OutputColumn, Plan, Project, Scan, output_columns, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Insert, Merge, Update
from exdbsql.engine.query.rules import optimise
from exdbsql.engine.query.semantics.collation_keys import collate_statement
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.statistics import DatabaseStatistics

_KINDS: dict[type[exp.Expr], str] = {
    exp.Insert: "insert",
    exp.Update: "update",
    exp.Delete: "delete",
    exp.Merge: "merge",
}


def bind_statement(tree: exp.Expr, context: StatementContext, database: Catalog) -> BoundStatement:
    """The bound and optimised statement; RecursionError where there is no room for one that is nested deeply (`nesting.deeply`)."""
    bound = _bound(tree, context, DatabaseStatistics(database, context))
    literal_lists.settle(context)
    return bound


def _bound(tree: exp.Expr, context: StatementContext, statistics: DatabaseStatistics) -> BoundStatement:
    kind = _KINDS.get(type(tree))
    with_ = tree.args.get("with_")
    if kind is not None or (with_ is not None and any(isinstance(c.this, CHANGES) for c in with_.expressions)):
        return _with_changes(tree, kind, context, statistics)
    if not isinstance(tree, (exp.Select, exp.SetOperation, exp.Subquery, exp.Values)):
        raise context.unsupported(tree, f"the statement {context.text.split(None, 1)[0].upper()}")
    plan = collate_statement(context, settle(context, QueryBinder(context).bind(tree, None)))
    return BoundStatement("select", query=optimise(plan, statistics), columns=output_columns(plan))


def _with_changes(
    tree: exp.Expr, kind: str | None, context: StatementContext, statistics: DatabaseStatistics
) -> BoundStatement:
    """A statement that changes a table, itself or in its WITH. All of its parts see the tables as they were before it."""
    queries = QueryBinder(context)
    tables = CommonTables(queries, lambda node, inner: ChangeBinder(context, inner).bind(node))
    with_ = tree.args.get("with_")
    if with_ is not None:
        queries = tables.tables(with_, None)
    ctes = tuple((table.number, table.plan or table.change) for table in tables.made)
    parts: list[tuple[int, Plan | Change]] = []
    for table in tables.made:
        if table.plan is not None:
            parts.append((table.number, optimise(collate_statement(context, table.plan, ctes), statistics)))
        else:
            parts.append((table.number, _optimised(collate_statement(context, table.change, ctes), statistics)))
    if kind is not None:
        change = _optimised(collate_statement(context, ChangeBinder(context, queries).bind(tree), ctes), statistics)
        columns = change.returning.columns if change.returning is not None else ()
        bound = BoundStatement(kind, change=change, columns=columns, tables=tuple(parts))
    else:
        body = tree.copy()
        body.set("with_", None)
        plan = collate_statement(context, settle(context, queries.bind(body, None)), ctes)
        bound = BoundStatement(
            "select", query=optimise(plan, statistics), columns=output_columns(plan), tables=tuple(parts)
        )
    _refuse_early_writes(bound, context)
    return bound


def _optimised(change: Change, statistics: DatabaseStatistics) -> Change:
    def planned(exprs: tuple[Expr, ...]) -> tuple[Expr, ...]:
        """Optimize the subqueries of expressions that are evaluated for each row of the source."""
        if not any(isinstance(part, Plan) for part in walk(exprs)):
            return exprs
        columns = tuple(OutputColumn("value", expr.type, expr.nullable) for expr in exprs)
        project = optimise(Project(change.source, exprs, columns, len(exprs)), statistics)
        assert isinstance(project, Project)
        return project.exprs

    if isinstance(change, Update):
        change = replace(change, new_row=planned(change.new_row))
    elif isinstance(change, Merge):
        change = replace(change, whens=tuple(replace(when, row=planned(when.row)) for when in change.whens))
    return replace(change, source=optimise(change.source, statistics))


def _refuse_early_writes(bound: BoundStatement, context: StatementContext) -> None:
    """ON CONFLICT writes row by row, which the other parts of a statement must not see."""
    for change in bound.changes:
        if not isinstance(change, Insert) or change.conflict is None or not bound.tables:
            continue
        name = change.row.table.name
        others = [part for _, part in bound.tables if part is not change]
        others += [part for part in (bound.query, bound.change) if part is not None and part is not change]
        touched = {o.row.table.name for o in others if not isinstance(o, Plan)}
        plans = [o if isinstance(o, Plan) else o.source for o in others]
        touched |= {item.table for plan in plans for item in walk(plan) if isinstance(item, Scan)}
        if name in touched:
            raise context.unsupported(None, f'ON CONFLICT where another part of the statement uses "{name}"')
