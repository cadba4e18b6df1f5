"""Parses ALTER TABLE. Checks that need the current definition of the table are in `schema.changes`.

Schemas, rules and inheritance raise an error that names the feature.
"""

from dataclasses import replace

from exdbsql.schema.ddl.constraints import (
    TableDraft,
    read_table_constraint,
    skip_collated_expression,
)
from exdbsql.schema.ddl.exclusions import next_is_exclusion, read_exclusion
from exdbsql.schema.ddl.foreign_keys import read_timing
from exdbsql.schema.ddl.names import read_cascade, read_if_exists, read_if_not_exists, read_table_name
from exdbsql.schema.ddl.partitions import read_partition_action
from exdbsql.schema.ddl.policies import read_row_security
from exdbsql.schema.ddl.publications import read_replica_identity
from exdbsql.schema.ddl.sequences import read_identity_changes, read_identity_kind, read_sequence_options
from exdbsql.schema.ddl.storage import accept_column_setting, read_collation, read_table_setting
from exdbsql.schema.ddl.table import constraints_of, read_column
from exdbsql.schema.ddl.triggers import read_firing
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.objects.table import Check, IndexDef, UniqueKey
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements.ddl_statements import AlterTable
from exdbsql.schema.model.text.expressions import check_expression, default_expression, generated_expression
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.type_names import read_declared_type
from exdbsql.schema.types.utility_reader import UtilityReader
from exdbsql.schema.versioning.overrides import overridable

_CONSTRAINT_WORDS = ("constraint", "primary", "unique", "check", "foreign", "not")
_FEATURE_WORDS = ("always", "replica", "trigger", "rule", "force", "row", "level", "security", "partition", "schema")


def read_alter_table(reader: UtilityReader) -> AlterTable:
    """What follows ALTER TABLE."""
    if_exists = read_if_exists(reader)
    only = reader.next_is("only")
    name = read_table_name(reader)
    if (action := read_partition_action(reader, name)) is not None:
        return AlterTable(name, (action,), if_exists)
    if reader.accept("rename"):
        return AlterTable(name, (_read_rename(reader),), if_exists, only=only)
    listed = reader.list_of(lambda _: _read_action(reader, name))
    return AlterTable(name, tuple(listed), if_exists, only=only)


def _read_rename(reader: UtilityReader) -> actions.AlterAction:
    if reader.accept("to"):
        return actions.RenameTable(reader.name("a table name"))
    constraint = reader.accept("constraint")
    if not constraint:
        reader.accept("column")
    old = reader.name("a name")
    reader.expect("to")
    new = reader.name("a new name")
    return actions.RenameConstraint(old, new) if constraint else actions.RenameColumn(old, new)


def _read_action(reader: UtilityReader, table: str) -> actions.AlterAction:
    token = reader.token()
    if reader.accept("add"):
        if next_is_exclusion(reader):
            return actions.AddConstraint(read_exclusion(reader, TableDraft(table)))
        if reader.key in _CONSTRAINT_WORDS:
            return _read_use_index(reader) or _read_add_constraint(reader, table)
        reader.accept("column")
        return _read_add_column(reader, table)
    if reader.accept("drop"):
        if reader.accept("constraint"):
            return _read_drop(reader, actions.DropConstraint)
        reader.accept("column")
        return _read_drop(reader, actions.DropColumn)
    if reader.accept("alter"):
        if reader.accept("constraint"):
            return actions.AlterConstraint(reader.name("a constraint name"), *read_timing(reader))
        reader.accept("column")
        return _read_alter_column(reader, table)
    if reader.accept("validate", "constraint"):
        return actions.ValidateConstraint(reader.name("a constraint name"))
    if firing := read_firing(reader):
        return firing
    if switch := read_row_security(reader):
        return switch
    if reader.accept("replica", "identity"):
        return read_replica_identity(reader)
    if setting := read_table_setting(reader):
        return setting
    if token is None:
        raise reader.error(expected="ADD, DROP, ALTER or RENAME")
    words = [reader.take().value]
    while word := reader.accept_one_of(*_FEATURE_WORDS):
        words.append(word)
    raise reader.unsupported(f"ALTER TABLE ... {' '.join(words).upper()}", at=token)


def _read_drop(reader: UtilityReader, action: type[actions.DropColumn | actions.DropConstraint]) -> actions.AlterAction:
    if_exists = read_if_exists(reader)
    return action(reader.name("a name"), if_exists, read_cascade(reader))


def _read_use_index(reader: UtilityReader) -> actions.UseIndex | None:
    """``[CONSTRAINT name] {PRIMARY KEY | UNIQUE} USING INDEX name``, if it comes next."""
    start = 2 if reader.next_is("constraint") else 0
    primary = reader.peek(start) == "primary"
    words = ("primary", "key", "using") if primary else ("unique", "using")
    if any(reader.peek(at) != word for at, word in enumerate(words, start)):
        return None
    name = reader.name("a constraint name") if reader.accept("constraint") else ""
    reader.expect(*words, "index")
    return actions.UseIndex(name, reader.name("an index name"), primary, *read_timing(reader))


def _read_add_constraint(reader: UtilityReader, table: str) -> actions.AlterAction:
    draft = TableDraft(table)
    if not read_table_constraint(reader, draft):
        raise reader.error(expected="FOREIGN KEY or NOT NULL")
    if draft.not_null:
        return _add_not_null(reader, draft)
    action = constraints_of(reader, draft)[0]
    token = reader.token()
    if not reader.accept("not", "valid"):
        return action
    if isinstance(action.constraint, UniqueKey | IndexDef):
        raise reader.unsupported("NOT VALID for a PRIMARY KEY or UNIQUE constraint", at=token)
    return replace(action, constraint=replace(action.constraint, is_valid=False))


def _add_not_null(reader: UtilityReader, draft: TableDraft) -> actions.AlterAction:
    """PostgreSQL 18's ``ADD NOT NULL column``. With NOT VALID it becomes a CHECK, because old rows may have NULL."""
    (column,) = draft.not_null
    if not reader.accept("not", "valid"):
        return actions.SetNotNull(column, not_null=True)
    check = Check(next(iter(draft.constraint_names), ""), f"{quote_name(column)} IS NOT NULL", is_valid=False)
    return actions.AddConstraint(check, no_inherit=draft.no_inherit)


def _read_add_column(reader: UtilityReader, table: str) -> actions.AddColumn:
    if_not_exists = read_if_not_exists(reader)
    draft = TableDraft(table)
    read_column(reader, draft)
    (column,) = draft.columns
    for _, span in draft.generated:
        column = replace(column, generated=reader.parsed(span, generated_expression, table, None, [column.name]))
    sequence = draft.sequences[0][1] if draft.sequences else None
    return actions.AddColumn(column, constraints_of(reader, draft), if_not_exists, sequence)


def _read_alter_column(reader: UtilityReader, table: str) -> actions.AlterAction:
    name = reader.name("a column")
    if reader.accept("type") or reader.accept("set", "data", "type"):
        return _read_set_type(reader, table, name)
    if reader.accept("set", "not", "null"):
        return actions.SetNotNull(name, not_null=True)
    if reader.accept("drop", "not", "null"):
        return actions.SetNotNull(name, not_null=False)
    if reader.accept("drop", "default"):
        return actions.SetDefault(name, None)
    if reader.accept("set", "default"):
        return actions.SetDefault(name, reader.parsed(skip_to_next_action(reader), default_expression, None))
    if accept_column_setting(reader):
        return actions.StorageSetting(column=name)
    if reader.accept("set", "expression"):
        reader.expect("as")
        return actions.SetExpression(
            name, reader.parsed(reader.inside_parentheses(), generated_expression, table, None)
        )
    if reader.accept("drop", "expression"):
        return actions.DropExpression(name, read_if_exists(reader))
    return _read_identity_action(reader, name)


def _read_identity_action(reader: UtilityReader, name: str) -> actions.AlterAction:
    if reader.accept("add", "generated"):
        identity = read_identity_kind(reader)
        reader.expect("as", "identity")
        return actions.AddIdentity(name, identity, read_sequence_options(reader, in_parentheses=True))
    if reader.accept("drop", "identity"):
        return actions.DropIdentity(name, read_if_exists(reader))
    if reader.key in ("set", "restart"):
        return actions.SetIdentity(name, *read_identity_changes(reader))
    token = reader.token()
    raise reader.unsupported("ALTER COLUMN ... " + (token.value.upper() if token else ""))


def _read_set_type(reader: UtilityReader, table: str, name: str) -> actions.SetType:
    sql_type, domain = base_and_domain(read_declared_type(reader))
    collation = domain.collation if domain and not reader.next_is("collate") else read_collation(reader, sql_type)
    if not reader.accept("using"):
        return actions.SetType(name, sql_type, domain=domain, collation=collation)
    using = reader.parsed(skip_to_next_action(reader), check_expression, table, None, "transform expressions")
    return actions.SetType(name, sql_type, using, domain, collation)


@overridable
def skip_to_next_action(reader: UtilityReader) -> tuple[int, int]:
    """Consume the expression of an action, and return its offsets."""
    return skip_collated_expression(reader)
