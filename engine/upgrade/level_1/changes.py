"""The effect that DDL had on definitions, sequences and foreign keys at level 1."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from exdbsql.engine.ddl import alterations, altered_rows
from exdbsql.engine.ddl.new_columns import volatile_column
from exdbsql.engine.query.definitions import expression_checks
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.txn.altering.rebuilds import same_key
from exdbsql.engine.txn.integrity import foreign_key_checks
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.changes import action_order, alter_changes, alter_identity, apply, ownership
from exdbsql.schema.changes.other_relations import for_actual_kind
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects import sequences
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.model.objects.table import Sequence
from exdbsql.schema.model.statements.ddl_actions import AlterAction
from exdbsql.schema.model.statements.ddl_statements import AlterTable, DdlStatement, DropTable
from exdbsql.schema.model.text.expressions import check_default_literal
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.date_style import ISO_ONLY, DateStyle


@LEVEL_1.replaces(apply.apply_ddl)
def _apply_ddl(current: AnyFunction, before: Dictionary, statement: DdlStatement) -> Dictionary:
    if for_actual_kind(before, statement) is not statement:
        LEVEL_1.refuse("ALTER TABLE or ALTER INDEX on another kind of relation")
    if isinstance(statement, AlterTable) and ownership.adds_relation(before, statement):
        # It took effect without CREATE on the schema.
        ownership.authorize_ddl(before, statement, may_add_relations=True)
        statement = replace(statement, role=SUPERUSER)
    after: Dictionary = current(before, replace(statement, keeps_oids=False))
    cascades = isinstance(statement, DropTable) and statement.cascade
    if cascades and any(table.columns != before.tables[name].columns for name, table in after.tables.items()):
        LEVEL_1.refuse("DROP TABLE ... CASCADE for a sequence that another table uses")
    return after


@LEVEL_1.replaces(action_order.in_valid_order)
def _in_written_order(_: AnyFunction, statement: AlterTable, apply_actions: AnyFunction) -> AlterTable:
    is_invalid = len(statement.actions) > 1 and not action_order.is_valid(statement, apply_actions)
    if is_invalid and action_order.is_valid(action_order.in_passes(statement), apply_actions):
        LEVEL_1.refuse("an action of ALTER TABLE that depends on a later one")
    return statement


@LEVEL_1.replaces(action_order.in_steps)
def _one_by_one(_: AnyFunction, actions: Iterable[AlterAction]) -> list[tuple[AlterAction, ...]]:
    """A USING reads the results of earlier actions, and constraints are checked after each."""
    return [(action,) for action in actions]


@LEVEL_1.replaces(alter_identity.with_sequence_type, alter_changes.with_typed_constants)
def _unchanged(_: AnyFunction, value: object, *arguments: Any) -> object:
    return value


@LEVEL_1.replaces(sequences.kept_bounds)
def _kept_bounds(_: AnyFunction, old: Sequence, sql_type: SqlType, increment: int) -> tuple[int, int]:
    """A default bound also follows a change of direction."""
    low, high = sequences.natural_bounds(old.type, old.increment)
    new_low, new_high = sequences.natural_bounds(sql_type, increment)
    return new_low if old.minimum == low else old.minimum, new_high if old.maximum == high else old.maximum


@LEVEL_1.replaces(SequenceValues.adapt_position)
def _keep_position(*_: Any, has_new_step: bool) -> None:
    """A new increment applies after the next value, and a new start moves an unused sequence."""


@LEVEL_1.replaces(alterations.conversion_style)
def _without_session(*_: Any) -> DateStyle:
    """Every node evaluates defaults and conversions, so they see the preset options."""
    return ISO_ONLY


@LEVEL_1.replaces(expression_checks.needs_transaction)
def _is_volatile(_: AnyFunction, value: Expr) -> bool:
    return expression_checks.is_volatile(value)


@LEVEL_1.replaces(altered_rows.write_all_rows)
def _write_all_rows(current: AnyFunction, action: altered_rows.Action, *arguments: Any) -> None:
    _, previous, _, own = arguments
    seen = own or previous.rows()
    is_computed = volatile_column(action.statement, action.made, action.new) is not None
    if seen and action.is_shared and not (action.rows_differ or is_computed or same_key(action.old, action.new)):
        LEVEL_1.refuse("changing the primary key of a table whose rows the same transaction writes")
    current(action, *arguments)


@LEVEL_1.replaces(foreign_key_checks.validate_rows)
def _validate_rows(current: AnyFunction, reference: Any, written: foreign_key_checks.Written) -> Any:
    """A stored row cannot reference a row that the same transaction writes."""
    return current(reference, {table: dict.fromkeys(rows) for table, rows in written.items()})


@LEVEL_1.replaces(check_default_literal)
def _default_must_fit(_: AnyFunction, column_type: SqlType, value: object) -> None:
    column_type.coerce(value)
