"""Classifies table changes: whether they need a rebuild, and whether all nodes would reach the same outcome."""

from collections import Counter
from collections.abc import Collection, Iterable
from itertools import product

from exdbsql.engine.txn.altering.rebuilds import unique_definitions
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.schema.errors import DdlNotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import Check, Column, IndexDef, Table
from exdbsql.schema.model.statements.ddl_actions import RenameColumn, RenameConstraint, RenameTable, ValidateConstraint
from exdbsql.schema.model.statements.ddl_statements import (
    AlterDatabase,
    AlterObject,
    AlterRoutine,
    AlterSchema,
    AlterTable,
    CreateRoutine,
    DdlStatement,
    Respell,
    SetSchema,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.nested_types import converts_to
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType


def needs_rebuild(before: Table, after: Table) -> bool:
    """Whether rows change, or a row that fits the one definition might not fit the other."""
    if not has_same_values(before, after):
        return True
    before, after = expanded(before), expanded(after)
    return _layout(before) != _layout(after) or not _promises(after) <= _promises(before)


def has_same_values(before: Table, after: Table) -> bool:
    """Whether the values of each column are values of its new type as they stand."""
    pairs = zip(expanded(before).columns, expanded(after).columns, strict=False)
    return all(old.type == new.type or _continues(old.type, new.type) for old, new in pairs)


def keeps_rows(mapping: RowMapping, before: Table, after: Table) -> bool:
    """Whether a mapping leaves all keys and values as they stand."""
    is_unchanged = mapping.sources == RowMapping.unchanged(before).sources
    return is_unchanged and before.key_positions == after.key_positions and has_same_values(before, after)


def _layout(table: Table) -> object:
    """What the rows and the indexes over them are made by, beside types: a column that may be NULL is ordered
    otherwise.
    """
    columns = [(column.name, column.not_null, column.generated, column.key_rule) for column in table.columns]
    return table.kind, columns, table.primary_key, table.has_late_constraints


def _continues(old: SqlType, new: SqlType) -> bool:
    """Whether values of one enum type (or arrays of it) are, as they stand, values of another: it has the same
    labels, and perhaps more behind them.
    """
    if old.element is not None and new.element is not None:
        return _continues(old.element, new.element)
    if isinstance(old, RangeType):
        return converts_to(old, new)
    labels = old.labels
    return labels is not None and new.labels is not None and new.labels[: len(labels)] == labels


def _promises(table: Table) -> set[object]:
    """The constraints that new rows must satisfy, and separately those that all rows must satisfy."""
    found: set[object] = set()
    for new_rows in (True, False):
        keys = sorted((key.columns, key.parent_columns) for key in table.foreign_keys if new_rows or key.is_valid)
        checks = promised_by(check for check in table.checks if new_rows or check.is_valid)
        found.update(product([new_rows], (*checks, *enumerate(keys))))
    return found


def promised_by(checks: Iterable[Check]) -> set[tuple[str, int]]:
    """The conditions of some checks. Equal ones are numbered if they use the session's zone, so each is validated."""
    found, counts = set(), Counter[str]()
    for check in checks:
        if check.uses_session_zone:
            counts[check.expression] += 1
        found.add((check.expression, counts[check.expression] if check.uses_session_zone else 0))
    return found


def _was(before: Table, column: Column) -> Column:
    """The column as it was; itself where it was not there, if nothing but its default is in it then."""
    if before.has_column(column.name) or column.default is not None:
        return before.column(column.name) if before.has_column(column.name) else column
    return replace(column, not_null=False)


def _adds_generated(before: Table, after: Table) -> bool:
    """Whether a column is added that is computed from the others: that may fail for a row."""
    added = [column for column in after.columns if not before.has_column(column.name)]
    return len(after.columns) > len(before.columns) and any(column.generated is not None for column in added)


def only_renames(step: DdlStatement) -> bool:
    """Whether an action only changes names or spellings, and so needs no row validation."""
    if isinstance(step, (SetSchema, AlterSchema, AlterDatabase, AlterRoutine, AlterObject, CreateRoutine, Respell)):
        return True
    return isinstance(step, AlterTable) and all(
        isinstance(action, RenameColumn | RenameConstraint | RenameTable) for action in step.actions
    )


def is_same_table(before: Table, after: Table) -> bool:
    """Whether two definitions are equal, apart from the names of the tables that they reference."""
    if before is after or len(before.foreign_keys) != len(after.foreign_keys):
        return before is after
    keys = zip(before.foreign_keys, after.foreign_keys, strict=True)
    return replace(before, foreign_keys=tuple(replace(old, parent=new.parent) for old, new in keys)) == after


def only_validates(step: DdlStatement) -> bool:
    """Whether an action is VALIDATE CONSTRAINT."""
    return isinstance(step, AlterTable) and all(isinstance(action, ValidateConstraint) for action in step.actions)


def checked_indexes(dictionary: Dictionary, table: Table) -> set[IndexDef]:
    """The indexes that may reject a row: the unique ones, and those with expressions."""
    listed = dictionary.indexes_of(table.name)
    return {*unique_definitions(table), *(index for index in listed if index.unique or not index.is_plain)}


def row_dependent_change(
    before: Table, after: Table, indexes_before: Collection[IndexDef], indexes_after: Collection[IndexDef]
) -> str | None:
    """Name a part of a change that existing rows could violate, or return None."""
    before, after = expanded(before), expanded(after)
    unique_before = {*before.unique_keys, *(index for index in indexes_before if index.unique)}
    unique_after = {*after.unique_keys, *(index for index in indexes_after if index.unique)}
    what = None
    if after.declared_primary_key not in (None, *unique_before):
        what = "a primary key"
    elif not unique_after <= unique_before:
        what = "a unique index"
    elif any(index.exclusion and index not in indexes_before for index in indexes_after):
        what = "an EXCLUDE constraint"
    elif not _promises(after) <= _promises(before):
        what = "a constraint"
    elif any(column.not_null and not _was(before, column).not_null for column in after.columns):
        what = "NOT NULL"
    elif any(column.type != _was(before, column).type for column in after.columns):
        what = "another type"
    elif any(column.key_rule != _was(before, column).key_rule for column in after.columns):
        what = "another collation"
    elif _adds_generated(before, after):
        what = "a generated column"
    return what


def without_late_kinds(table: Table) -> Table:
    """The table without the kinds of constraint that can be late. Those of its domains and its primary key stay."""
    columns = tuple(replace(column, not_null=False) for column in table.columns)
    uniques = tuple(key for key in table.uniques if key.is_primary)
    return replace(table, columns=columns, uniques=uniques, checks=(), foreign_keys=())


def refuse_by_rows(
    before: Table,
    after: Table,
    indexes_before: Collection[IndexDef],
    indexes_after: Collection[IndexDef],
    hint: str = "Declare it in CREATE TABLE, or in the transaction that creates the table.",
) -> None:
    """Reject a change whose outcome depends on node-local rows."""
    if (what := row_dependent_change(before, after, indexes_before, indexes_after)) is not None:
        raise DdlNotSupportedError(
            f"{what} on {after.kind.value} table {after.name} cannot be made in a cluster: "
            "existing rows could violate it on some nodes only",
            hint=hint,
        )
