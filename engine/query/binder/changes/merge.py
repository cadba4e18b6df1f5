"""Binds MERGE: the join of source and target, and the action of each WHEN clause."""

from exdbsql.engine.query.binder.changes.assignments import values_of
from exdbsql.engine.query.binder.changes.dml import ChangeBinder
from exdbsql.engine.query.binder.queries.from_clause import FromBinder, made_optional
from exdbsql.engine.query.ir.expressions import Column, conjuncts, true
from exdbsql.engine.query.ir.plan import Derived, Join, OutputColumn, Plan, Values
from exdbsql.engine.query.ir.statements import Merge, MergeWhen
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN


def bind_merge(changes: ChangeBinder, node: syntax.Merge) -> Merge:
    """MERGE INTO ... USING ... ON ... WHEN ..."""
    context = changes.context
    source_scope = Scope(context)
    source = FromBinder(source_scope, changes.queries).bind([node.source])
    scope = source_scope.copy()
    scope.add(changes.shown)
    scope.check_names(0, len(source_scope.sources), node.table)
    source_scope.out_of_reach = [changes.shown]
    on = conjuncts(changes.queries.expressions(scope, "MERGE/ON").condition(node.on))
    condition = tuple(changes.views.guarded(on, changes.target.rel))
    target_scope = Scope(context, out_of_reach=source_scope.sources)
    target_scope.add(changes.shown)
    scopes = {"matched": scope, "not matched": source_scope, "not matched by source": target_scope}
    whens = tuple(_when(changes, when, scopes[when.match]) for when in node.whens)
    scan, key = changes.scan, changes.key()
    if changes.row.is_view:  # Any of its columns may be NULL.
        scan, is_found = _marked(Scope(context), scan)
        key = is_found, *key
    keeps_source, marker = not all(when.has_target for when in whens), None
    if all(when.has_source for when in whens):
        plan = Join("left" if keeps_source else "inner", source, scan, condition)
    else:
        source, marker = _marked(source_scope, source)
        plan = Join("full" if keeps_source else "left", scan, source, condition)
    returning = changes.returning(node, None, before=source_scope)
    merge = Merge(changes.row, plan, changes.target.rel, key, whens, returning, marker)
    return changes.with_triggers(merge, [one for when in node.whens for one in when.assignments])


def _marked(scope: Scope, source: Plan) -> tuple[Plan, Column]:
    """The source as the nullable side of a join, and a column that is NULL exactly where it has no row."""
    rel, one_row = scope.context.new_rel(), Values(((true(),),), (OutputColumn("marker", BOOLEAN, False),))
    source = made_optional(scope, source, scope.relations, scope.sources)
    return Join("inner", source, Derived(rel, one_row, "marker", 1), ()), Column(BOOLEAN, True, rel, 0, "marker")


def _when(changes: ChangeBinder, node: syntax.MergeWhen, scope: Scope) -> MergeWhen:
    sides = node.match != "not matched by source", node.match != "not matched"
    binder = changes.queries.expressions(scope, "MERGE WHEN")
    condition = None if node.condition is None else binder.condition(node.condition)
    if node.action == "update":
        return MergeWhen(*sides, "update", condition, changes.updated_row(binder, node.assignments))
    if node.action == "insert":
        rows = changes.inserted_rows(binder, node)
        new = (
            rows.defaults()
            if node.values is None
            else rows.row(node.values, values_of(binder, node.values.fields, rows.all_types))
        )
        changes.require_insert(node, rows)
        return MergeWhen(*sides, "insert", condition, tuple(new))
    if node.action == "nothing":
        changes.views.require_read()
    else:
        changes.views.require_write("DELETE")
    return MergeWhen(*sides, node.action, condition, ())
