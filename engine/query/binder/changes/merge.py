"""Binds MERGE: the join of source and target, and the action of each WHEN clause."""

from exdbsql.engine.query.binder.changes.assignments import InsertedRows, updated_row, values_of
from exdbsql.engine.query.binder.changes.dml import ChangeBinder
from exdbsql.engine.query.binder.queries.from_clause import FromBinder
from exdbsql.engine.query.binder.system.system_columns import key_of
from exdbsql.engine.query.ir.expressions import conjuncts
from exdbsql.engine.query.ir.plan import Join
from exdbsql.engine.query.ir.statements import Merge, MergeWhen
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax


def bind_merge(changes: ChangeBinder, node: syntax.Merge) -> Merge:
    """MERGE INTO ... USING ... ON ... WHEN ..."""
    context = changes.context
    if node.returning:
        raise context.unsupported(node.returning[0], "RETURNING in MERGE")
    source_scope = Scope(context)
    source = FromBinder(context, source_scope, changes.queries).bind([node.source])
    scope = source_scope.copy()
    scope.add(changes.target)
    scope.check_names(0, len(source_scope.sources), node.table)
    source_scope.out_of_reach = [changes.target]
    condition = tuple(conjuncts(changes.binder(scope, "MERGE/ON").condition(node.on)))
    whens = tuple(_when(changes, when, scope if when.match == "matched" else source_scope) for when in node.whens)
    for when in whens:
        context.require(changes.table, "SELECT" if when.action == "nothing" else when.action.upper())
    plan = Join("inner" if all(when.matched for when in whens) else "left", source, changes.scan, condition)
    merge = Merge(changes.row, plan, changes.target.rel, key_of(changes.target), whens)
    return changes.with_triggers(merge, [one for when in node.whens for one in when.assignments])


def _when(changes: ChangeBinder, node: syntax.MergeWhen, scope: Scope) -> MergeWhen:
    context, matched = changes.context, node.match == "matched"
    if node.match == "not matched by source":
        raise context.unsupported(node, "WHEN NOT MATCHED BY SOURCE")
    if node.action != "nothing" and matched is (node.action == "insert"):
        raise context.error(
            node,
            "this action is not allowed in this WHEN clause",
            sqlstate.SYNTAX_ERROR,
            "use UPDATE or DELETE with WHEN MATCHED, and INSERT with WHEN NOT MATCHED",
        )
    binder = changes.binder(scope, "MERGE WHEN")
    condition = None if node.condition is None else binder.condition(node.condition)
    if node.action == "update":
        return MergeWhen(True, "update", condition, updated_row(binder, node.assignments, changes.target))
    if node.action == "insert":
        rows = InsertedRows(binder, changes.table, node.columns, node.overriding)
        new = (
            rows.defaults()
            if node.values is None
            else rows.row(node.values, values_of(binder, node.values.fields, rows.all_types))
        )
        return MergeWhen(False, "insert", condition, tuple(new))
    return MergeWhen(matched, node.action, condition, ())
