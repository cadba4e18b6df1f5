"""Compiles the WHEN conditions of a relation's triggers."""

from __future__ import annotations

from collections.abc import Callable

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.statements import NEW_REL, OLD_REL, BoundTriggers
from exdbsql.engine.txn.routine_host import TriggerCall
from exdbsql.engine.txn.triggers.relations import CompiledTrigger, RelationTriggers


def compile_triggers(bound: BoundTriggers, catalog: Catalog) -> RelationTriggers:
    """The triggers of a relation, one for each event. Their functions are compiled when they first fire."""
    triggers: list[CompiledTrigger] = []
    virtual = frozenset(at for at, column in enumerate(bound.table.columns) if column.is_virtual)
    for trigger, condition in bound.triggers:
        test = None if condition is None else _condition_function(condition, catalog)
        calls = (TriggerCall(trigger, event, bound.row_type).bound_in(catalog.dictionary) for event in trigger.events)
        triggers += [CompiledTrigger(call, test, virtual) for call in calls]
    return RelationTriggers(bound.table, tuple(triggers), bound.generated_from)


def _condition_function(condition: Expr, catalog: Catalog) -> Callable[..., bool]:
    from exdbsql.engine.query.codegen.function import (  # That module compiles changes.
        compile_function,
        expression_compiler,
    )

    module, compiler = expression_compiler(catalog, {OLD_REL: "old", NEW_REL: "row"})
    return compile_function(module, ("txn", "old", "row"), compiler.true(condition))
