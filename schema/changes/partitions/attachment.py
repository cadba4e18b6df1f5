"""Applies CREATE TABLE ... PARTITION OF, ATTACH PARTITION and DETACH PARTITION. The engine validates the rows."""

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.changes.partitions.bounds import stored_bound
from exdbsql.schema.changes.partitions.copies import copy_member, copy_trigger, members_of
from exdbsql.schema.changes.partitions.steps import Steps
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object, invalid_table
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.objects.conflict_policy import NO_POLICY
from exdbsql.schema.model.objects.object_errors import wrong_kind
from exdbsql.schema.model.objects.partitions import Bound, PartitionOf
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.partitioning.partition_members import row_triggers
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, default_partition, subtree_of
from exdbsql.schema.model.statements.ddl_actions import AddConstraint, DetachPartition
from exdbsql.schema.model.statements.ddl_statements import CreatePartition, CreateTable, DropTrigger
from exdbsql.schema.model.table_rules import with_constraint_names
from exdbsql.schema.structures.copies import replace


def create_partition(steps: Steps, statement: CreatePartition) -> None:
    """Create a table like its parent, and attach it. As in PostgreSQL 15, it inherits no identity."""
    table = statement.table
    if statement.if_not_exists and table.name in steps.dictionary.relation_names():
        return
    parent = _ordinary_table(steps.dictionary, statement.parent)
    table = replace(
        table,
        kind=table.kind if statement.declares_kind else parent.kind,
        columns=tuple(replace(column, identity=None) for column in parent.columns),
        checks=tuple(replace(check, is_valid=True) for check in parent.checks),
        storage=parent.storage if table.storage == "auto" else table.storage,
        on_conflict=parent.on_conflict if table.on_conflict == NO_POLICY else table.on_conflict,
        strict_conflicts=parent.strict_conflicts,
        on_error=parent.on_error,
        counters=table.counters or parent.counters,
    )
    steps.run(CreateTable(with_constraint_names(table), role=statement.role))
    for action in statement.actions:
        checks = [replace(one, uses_session_zone=False) for one in steps.table(table.name).checks]
        if not (isinstance(action, AddConstraint) and action.constraint in checks):
            steps.alter(table.name, action, role=statement.role)
    attach(steps, parent, table.name, statement.bound)


def attach(steps: Steps, parent: Table, name: str, bound: Bound) -> None:
    """Make a table a partition of `parent`."""
    dictionary = steps.dictionary
    table = _ordinary_table(dictionary, name)
    _check_attachable(dictionary, parent, table)
    steps.place(name, PartitionOf(parent.name, stored_bound(dictionary, parent, name, bound)))
    _check_columns(dictionary, parent, table)
    _check_constraints(dictionary, parent, table)
    for member in members_of(dictionary, parent.name).values():
        copy_member(steps, parent.name, member, name)
    for trigger in row_triggers(dictionary, parent.name).values():
        copy_trigger(steps, trigger, name)


def detach(steps: Steps, parent: Table, action: DetachPartition) -> None:
    """Make a partition an independent table. It keeps its indexes and constraints, and loses the copied triggers."""
    dictionary = steps.dictionary
    if parent.partition_key is None:
        raise invalid_object(f'table "{parent.name}" is not partitioned')
    wrong_state = sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE
    if action.mode == "concurrently" and default_partition(dictionary, parent) is not None:
        message = "cannot detach partitions concurrently when a default partition exists"
        raise ProgrammingError(message, sqlstate=wrong_state)
    table = dictionary.table(action.name)
    if table.partition_of is None or table.partition_of.parent != parent.name:
        message = f'relation "{table.name}" is not a partition of relation "{parent.name}"'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_TABLE)
    if action.mode == "finalize":  # A detach is one transaction, so none is ever pending.
        message = f'cannot complete detaching partition "{table.name}"'
        raise ProgrammingError(message, sqlstate=wrong_state, detail="There's no pending concurrent detach.")
    steps.place(table.name, None)
    _check_views(steps.dictionary, table)
    for trigger in row_triggers(dictionary, parent.name):
        for one in subtree_of(dictionary, table):
            steps.run(DropTrigger(trigger, one.name))


def _check_views(dictionary: Dictionary, detached: Table) -> None:
    """A view is stored as text, so it can no longer pass these rows as those of their former parent."""
    for view in (view for one in subtree_of(dictionary, detached) for view in dictionary.views_reading(one.name)):
        try:
            checked_definition(StoredText(view.query, "query", view), dictionary)
        except ProgrammingError as error:
            message = f"cannot detach {detached.name} while view {view.name} converts its rows"
            hint = "Cast the rows explicitly in the view."
            raise NotSupportedError(message, detail=error.message, hint=hint) from error


def _ordinary_table(dictionary: Dictionary, name: str) -> Table:
    if name in dictionary.relation_names() and (name not in dictionary.tables or dictionary.tables[name].query):
        raise wrong_kind(name, "a table")
    return dictionary.table(name)


def _check_attachable(dictionary: Dictionary, parent: Table, table: Table) -> None:
    if table.partition_of is not None:
        raise ProgrammingError(f'"{table.name}" is already a partition', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    if table in (parent, *ancestors_of(dictionary, parent)):
        detail = f'"{parent.name}" is already a child of "{table.name}".'
        raise ProgrammingError("circular inheritance not allowed", sqlstate=sqlstate.DUPLICATE_TABLE, detail=detail)
    if set(table.counters) != set(parent.counters):
        raise invalid_table(f'table "{table.name}" must have the same counters as table "{parent.name}"')
    if table.kind is not parent.kind:
        message = f'{table.kind.value} table "{table.name}" cannot be a partition of {parent.kind.value} table "{parent.name}"'
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    for trigger in row_triggers(dictionary, table.name).values():
        if trigger.old_table or trigger.new_table:
            raise NotSupportedError(
                f'trigger "{trigger.name}" prevents table "{table.name}" from becoming a partition',
                detail="ROW triggers with transition tables are not supported on partitions.",
            )


def _check_columns(dictionary: Dictionary, parent: Table, table: Table) -> None:
    own = {column.name: column for column in table.columns}
    for name in sorted(own.keys() - set(parent.column_names)):
        message = f'table "{table.name}" contains column "{name}" not found in parent "{parent.name}"'
        raise _mismatch(message, "The new partition may contain only the columns present in parent.")
    for column in parent.columns:
        if column.name not in own:
            raise _mismatch(f'child table is missing column "{column.name}"')
        _check_column(dictionary, table, own[column.name], column)


def _check_column(dictionary: Dictionary, table: Table, own: Column, wanted: Column) -> None:
    if (own.type, own.domain) != (wanted.type, wanted.domain):
        raise _mismatch(f'child table "{table.name}" has different type for column "{own.name}"')
    if own.collation != wanted.collation:
        message = f'child table "{table.name}" has different collation for column "{own.name}"'
        raise ProgrammingError(message, sqlstate=sqlstate.COLLATION_MISMATCH)
    is_same = dictionary.binder.same_expression
    for is_wrong, problem in (
        (wanted.not_null and not own.not_null, "must be marked NOT NULL"),
        (wanted.generated and not own.generated, "must be a generated column"),
        (own.generated and not wanted.generated, "must not be a generated column"),
        (own.is_virtual != wanted.is_virtual, f"must be a {wanted.generation_kind} generated column"),
        (
            own.generated and wanted.generated and not is_same(own.generated, wanted.generated, table, dictionary),
            "has a conflicting generation expression",
        ),
    ):
        if is_wrong:
            raise _mismatch(f'column "{own.name}" in child table {problem}')


def _check_constraints(dictionary: Dictionary, parent: Table, table: Table) -> None:
    own = {bare_name(check.name): check for check in table.checks}
    for check in parent.checks:
        name = bare_name(check.name)
        if name not in own:
            raise _mismatch(f'child table is missing constraint "{name}"')
        if not dictionary.binder.same_expression(own[name].expression, check.expression, table, dictionary):
            raise _mismatch(f'child table "{table.name}" has different definition for check constraint "{name}"')
        if check.is_valid and not own[name].is_valid:
            message = f'constraint "{name}" conflicts with NOT VALID constraint on child table "{table.name}"'
            raise invalid_object(message)


def _mismatch(message: str, detail: str | None = None) -> ProgrammingError:
    return ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH, detail=detail)
