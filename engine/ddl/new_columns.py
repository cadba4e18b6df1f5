"""ALTER TABLE actions whose values only a transaction can compute.

These are ADD COLUMN with a volatile default or an identity, and TYPE ... USING with a volatile expression or an
unchanged type. The values are replicated, so all nodes agree (R2). A concurrent change of the table forces a retry.

A cluster rejects these actions on LOCAL and DISTRIBUTED tables, because no node has all their rows.
"""

from collections.abc import Container, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

from exdbsql.engine.ddl.alterations import type_changes
from exdbsql.engine.ddl.own_writes import check_indexes
from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import RowChange
from exdbsql.engine.txn.writes.references import check_parents
from exdbsql.schema.changes.alter_changes import ordered
from exdbsql.schema.errors import ConflictError, DdlNotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements.ddl_actions import AddColumn, AlterAction, SetExpression
from exdbsql.schema.model.statements.ddl_statements import AlterTable, DdlStatement
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.threads.preemption import yielding

if TYPE_CHECKING:
    from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
    from exdbsql.engine.txn.transaction import Transaction


def volatile_column(statement: DdlStatement, made: Dictionary, new: Table, *, or_stable: bool = False) -> int | None:
    """Return the position of a column that this action adds with a volatile default, or None.

    A stable default, such as now(), has one value for all older rows, and counts only with `or_stable`.
    """
    if not isinstance(statement, AlterTable) or statement.name != new.name:
        return None
    action = statement.actions[0]
    if not isinstance(action, AddColumn) or not new.has_column(action.column.name):
        return None
    position = new.column_index(action.column.name)
    is_constant = not compiler().default_is_volatile(made, new, position)
    return None if is_constant or (not or_stable and compiler().default_is_stable(made, new, position)) else position


def computes_values(statement: DdlStatement, before: Dictionary, old: Table) -> bool:
    """Whether one step of ALTER TABLE computes a column of `old` anew, as only a transaction can."""
    if not isinstance(statement, AlterTable) or statement.name != old.name:
        return False
    return isinstance(statement.actions[0], SetExpression) or any(
        old.column(action.name).type == action.type or compiler().change_is_volatile(before, old, action.using)
        for action in type_changes(statement)
        if action.using is not None
    )


def refuse_computed_values(table: Table) -> DdlNotSupportedError:
    """The error for computing new values in a table whose rows are different on each node."""
    return DdlNotSupportedError(
        f"new values for a column of {table.kind.value} table {table.name} cannot be computed in a cluster: each node has different rows",
        hint="Add the column without a default, UPDATE the rows on each node, then SET DEFAULT.",
    )


def rows_without_values(name: str) -> ConflictError:
    """The error for rows that were added after the transaction had computed its values."""
    return ConflictError(
        f"another transaction added rows to table {name} while the new column values were being computed",
        hint="Run the transaction again.",
        table=name,
    )


def without_value(old: Table, position: int) -> RowChange:
    """The function that makes a new row of an old one, with nothing in the new column yet."""
    assert position == len(old.columns), "a new column is the last"
    return lambda row: (*row, None)


def with_key_last(statement: DdlStatement, before: Dictionary) -> DdlStatement:
    """The statement with separate actions for the constraints of a new key column, which needs its values first."""
    if not isinstance(statement, AlterTable) or statement.name not in before.tables:
        return statement
    actions: list[AlterAction] = []
    for action in ordered(before, statement).actions:
        if (
            isinstance(action, AddColumn)
            and any(added.primary for added in action.constraints)
            and not (action.if_not_exists and before.tables[statement.name].has_column(action.column.name))
        ):
            actions += [replace(action, constraints=()), *action.constraints]
        else:
            actions.append(action)
    return statement if tuple(actions) == statement.actions else replace(statement, actions=tuple(actions))


def adding_value(transaction: Transaction, catalog: PrivateCatalog, table: Table, position: int) -> RowChange:
    """The function that puts a new value of a volatile default into a row, and checks the row."""
    value = compiler().default_function(table, catalog, position)
    valid = expanded(replace(table, checks=tuple(check for check in table.checks if check.is_valid))).checks
    name = table.columns[position].name
    due = [one for one in valid if not one.uses_session_zone or name in referenced_columns(one.expression)]
    accepted = compiler().accepted_function(table, catalog, due)
    return lambda row: accepted((*row[:position], value(transaction), *row[position + 1 :]), transaction)


def fill(
    transaction: Transaction, catalog: PrivateCatalog, store: StoredTable, position: int, deferred: Container[str]
) -> None:
    """Give each row that the transaction has written to `store` a value in the new column.

    The `deferred` constraints are not checked.

    Raises:
        IntegrityError: the values do not fit.
    """
    with using_catalog(transaction, catalog, store.definition):
        with_value = adding_value(transaction, catalog, store.definition, position)
        overlay: Overlay = transaction.by_table[store]
        for batch in batches_of(overlay.writes):
            overlay.put_many({key: with_value(row) for key, row in yielding(batch.items()) if row is not None})
        check_indexes(overlay, transaction.snapshot, deferred)
        for reference in catalog.links.outgoing.get(store, ()):
            for batch in (
                batches_of(overlay.writes) if reference.key.is_valid and reference.key.name not in deferred else ()
            ):
                check_parents(transaction, reference, filter(None, batch.values()))


@contextmanager
def using_catalog(transaction: Transaction, catalog: PrivateCatalog, table: Table) -> Iterator[None]:
    """Let expressions see the unfinished catalog of a table, which may have new sequences."""
    before = transaction.catalog, transaction.temporary
    try:
        if table.is_temporary:
            transaction.temporary = catalog
        else:
            transaction.catalog = catalog
        yield
    finally:
        transaction.catalog, transaction.temporary = before
