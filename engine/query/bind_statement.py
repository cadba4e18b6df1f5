"""Binds a statement according to its kind and optimizes its plan."""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.binder.changes.dml import ChangeBinder
from exdbsql.engine.query.binder.changes.merge import bind_merge
from exdbsql.engine.query.binder.queries.limits import without_needless_limit
from exdbsql.engine.query.binder.queries.policies import secured_change
from exdbsql.engine.query.binder.queries.query import QueryBinder, row_binder
from exdbsql.engine.query.binder.queries.with_clause import CommonTables
from exdbsql.engine.query.binder.routines import routine_calls
from exdbsql.engine.query.binder.versions.version_check import Parts, may_read_versions
from exdbsql.engine.query.definitions.code_privileges import built_in_requirements, index_requirements
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import OneRow, OutputColumn, Plan, Project, output_columns, walk
from exdbsql.engine.query.ir.setting_dependence import setting_changes
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Insert, Merge, Update
from exdbsql.engine.query.ir.volatility import evaluated_parts, require_isolated, uses_system_tables
from exdbsql.engine.query.rules import is_enabled, optimise
from exdbsql.engine.query.rules.invariants import checked, needs_check
from exdbsql.engine.query.rules.subqueries import flatten, inline_functions, single_use_tables, unused_outputs
from exdbsql.engine.query.semantics.collation_keys import collate_statement
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.outputs import settle
from exdbsql.engine.query.statistics import DatabaseStatistics
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.syntax import nodes as syntax


def bind_statement(tree: syntax.Statement, context: StatementContext, statistics: DatabaseStatistics) -> BoundStatement:
    """The bound and optimised statement. Raises RecursionError if it is nested too deeply; see `nesting.deeply`."""
    if isinstance(tree, syntax.ProcedureCall):
        inputs = _procedure_call(tree.call, context)
        return _noting_system_tables(BoundStatement("call", query=inputs, columns=output_columns(inputs)))
    parts = [cte.statement for cte in tree.with_.tables] if tree.with_ else []
    if isinstance(tree, syntax.Query) and not any(isinstance(part, syntax.Change) for part in parts):
        results = () if context.variables is None else context.variables.results
        plan = settle(context, QueryBinder(context).bind(tree, None), results)
        _check_versions(context, (plan, ()))
        plan = collate_statement(context, plan)
        optimised = optimise(_flattened(plan, context, statistics), statistics)
        if context.variables is not None and context.variables.variables.row_limit:
            optimised = checked(optimised, without_needless_limit(optimised, statistics.database))
        bound = BoundStatement("select", query=optimised, columns=output_columns(plan))
    else:
        bound = _with_changes(tree, context, statistics)
    if context.variables is not None and context.variables.variables.reads_statement_start:
        bound = replace(bound, reads_statement_start=True)
    if context.is_isolated:
        require_isolated(evaluated_parts(bound))
    bound.setting_changes = setting_changes(bound, context.dictionary)
    return _noting_system_tables(bound)


def planned_query(plan: Plan, context: StatementContext, statistics: DatabaseStatistics) -> Plan:
    """Optimise a query that was bound without a statement."""
    return optimise(_flattened(collate_statement(context, plan), context, statistics), statistics)


def _noting_system_tables(bound: BoundStatement) -> BoundStatement:
    return replace(bound, uses_system_tables=True) if uses_system_tables(evaluated_parts(bound)) else bound


def result_columns(tree: syntax.Statement, context: StatementContext) -> tuple[OutputColumn, ...] | None:
    """Bind a statement without planning it. Return its columns, or None if it returns no rows."""
    main, _ = bound_parts(tree, context)
    if isinstance(main, Plan):
        return None if isinstance(tree, syntax.ProcedureCall) else output_columns(main)
    return None if main.returning is None else main.returning.columns


def _check_versions(context: StatementContext, parts: Parts) -> None:
    if may_read_versions(context):
        from exdbsql.engine.query.binder.versions.version_calls import check_versions  # It loads the PL/pgSQL parser.

        check_versions(context, parts, bound_parts)


def bound_parts(tree: syntax.Statement, context: StatementContext) -> Parts:
    """Bind a statement without planning it."""
    if isinstance(tree, syntax.ProcedureCall):
        return _procedure_call(tree.call, context), ()
    tables = CommonTables(context)
    queries = tables.define(tree.with_, QueryBinder(context), None, _change)
    ctes = tuple((table.number, table.part) for table in tables.made)
    if isinstance(tree, syntax.Query):
        return settle(context, queries.body(tree, None)), ctes
    assert isinstance(tree, syntax.Change)
    return _change(tree, queries), ctes


def _procedure_call(node: syntax.Call, context: StatementContext) -> Plan:
    """A query of one row, which has the inputs of a procedure."""
    binder = row_binder(context, "CALL arguments")
    context.names.require_database(node.database)
    context.procedure, args = routine_calls.procedure(binder, node)
    if any(isinstance(part, Plan) for part in walk(tuple(args))):
        raise NotSupportedError("cannot use subquery in CALL argument")
    columns = tuple(OutputColumn("argument", arg.type, arg.nullable) for arg in args)
    plan = collate_statement(context, Project(OneRow(), tuple(args), columns, len(args)))
    if len(names := set(context.result_collations.values())) == 1:
        context.procedure = context.procedure._replace(collation=names.pop())
    return plan


def _with_changes(tree: syntax.Statement, context: StatementContext, statistics: DatabaseStatistics) -> BoundStatement:
    """A statement that changes a table, itself or in its WITH. All of its parts see the tables as they were before it."""
    main, ctes = bound_parts(tree, context)
    _check_versions(context, (main, ctes))
    collated = {number: collate_statement(context, part, ctes) for number, part in ctes}
    kept, main = collated, collate_statement(context, main, ctes)
    if is_enabled(single_use_tables.apply):
        kept, main = single_use_tables.merged_tables(kept, main, context.new_rel)
    parts: list[tuple[int, Plan | Change]] = []
    for number, part in kept.items():
        part = _flattened(part, context, statistics)
        parts.append((number, optimise(part, statistics) if isinstance(part, Plan) else _optimised(part, statistics)))
    main = _flattened(main, context, statistics)
    if isinstance(main, Plan):
        return BoundStatement("select", optimise(main, statistics), None, output_columns(main), tuple(parts))
    columns = main.returning.columns if main.returning is not None else ()
    return BoundStatement(type(main).__name__.lower(), None, _optimised(main, statistics), columns, tuple(parts))


def _flattened[Part: Plan | Change](part: Part, context: StatementContext, statistics: DatabaseStatistics) -> Part:
    """Apply the rules that must see all readers of a common table or subquery."""
    if not context.has_queries_in_from:
        return part
    part = inline_functions.apply(part, context) if is_enabled(inline_functions.apply) else part
    changed = single_use_tables.apply(part, context.new_rel) if is_enabled(single_use_tables.apply) else part
    changed = unused_outputs.apply(changed) if is_enabled(unused_outputs.apply) else changed
    changed = flatten.apply(changed, statistics) if is_enabled(flatten.apply) else changed
    return checked(part, changed) if needs_check(part) else changed


def _change(node: syntax.Change, queries: QueryBinder) -> Change:
    context, assigned = queries.context, None
    binder = ChangeBinder(queries, node, None if isinstance(node, syntax.Merge) else type(node).__name__.upper())
    change: Change
    if isinstance(node, syntax.Delete):
        change = binder.delete(node)
    elif isinstance(node, syntax.Insert):
        change = binder.insert(node)
    elif isinstance(node, syntax.Update):
        change, assigned = binder.update(node), binder.assigned(node.assignments)
    else:
        assert isinstance(node, syntax.Merge)
        change = bind_merge(binder, node)
    if not isinstance(node, syntax.Delete):
        context.requirements += index_requirements(context.dictionary, change.row.table, assigned)
        context.requirements += built_in_requirements(context.dictionary, change.row.table)
    return secured_change(queries, change, binder.target, binder.views.role, is_read=binder.views.is_read)


def _optimised(change: Change, statistics: DatabaseStatistics) -> Change:
    stream = OneRow() if isinstance(change, Insert) else change.source

    def condition(expr: Expr | None) -> Expr | None:
        return expr and planned((expr,))[0]

    def planned(exprs: tuple[Expr, ...]) -> tuple[Expr, ...]:
        """Optimize the subqueries of expressions that are evaluated for each row of the source."""
        if not any(isinstance(part, Plan) for part in walk(exprs)):
            return exprs
        columns = tuple(OutputColumn("value", expr.type, expr.nullable) for expr in exprs)
        project = optimise(Project(stream, exprs, columns, len(exprs)), statistics)
        assert isinstance(project, Project)
        return project.exprs

    if isinstance(change, Update):
        change = replace(change, new_row=planned(change.new_row))
    elif isinstance(change, Merge):
        whens = (replace(when, condition=condition(when.condition), row=planned(when.row)) for when in change.whens)
        change = replace(change, whens=tuple(whens))
    elif isinstance(change, Insert):
        if (conflict := change.conflict) and conflict.new_row:
            conflict = replace(conflict, new_row=planned(conflict.new_row), condition=condition(conflict.condition))
        change = replace(change, conflict=conflict)
    if change.row.write_checks:
        checks = tuple(replace(one, condition=planned((one.condition,))[0]) for one in change.row.write_checks)
        change = replace(change, row=replace(change.row, write_checks=checks))
    if change.returning is not None:
        change = replace(change, returning=replace(change.returning, exprs=planned(change.returning.exprs)))
    return replace(change, source=optimise(change.source, statistics))
