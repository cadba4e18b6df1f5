"""Checks and updates the tables of partition trees after any statement, including those that reach them by CASCADE."""

from exdbsql.schema.changes.partitions.bounds import with_values
from exdbsql.schema.changes.partitions.copies import members_of
from exdbsql.schema.changes.partitions.keys import check_enforceable, check_key_columns
from exdbsql.schema.changes.partitions.referenced_keys import check_referenced_keys
from exdbsql.schema.changes.relabelling import relabelled
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_changes import PARTITIONED
from exdbsql.schema.model.partitioning.partition_tree import partitions_of
from exdbsql.schema.model.statements.ddl_statements import AlterType, DdlStatement, RenameLabel
from exdbsql.schema.structures.copies import replace


def with_consistent_trees(before: Dictionary, made: Dictionary, statement: DdlStatement) -> Dictionary:
    """`made` without the records of dropped copies, and with the current enum labels in its bounds."""
    if not statement.is_step:
        check_referenced_keys(before, made, statement)
    tables = {}
    for old, new in changed_tables(before, made):
        if new is None:
            continue
        if old is None and new.partition_key is not None:
            check_key_columns(new)
            made.binder.check_partition_key(made, new)
        check_enforceable(made, new)
        if (place := new.partition_of) is not None:
            members = members_of(made, new.name)
            copies = tuple(one for one in place.copies if (one.kind, sibling_name(new.name, one.name)) in members)
            if copies != place.copies:
                tables[new.name] = replace(new, partition_of=place._replace(copies=copies))
    if isinstance(statement, AlterType) and isinstance(statement.action, RenameLabel):
        for name in sorted(made.structure.keys(PARTITIONED, "tables")):
            tables |= _with_new_label(before, made, name, statement.action)
    return replace(made, tables=made.tables.updated(tables)) if tables else made


def _with_new_label(before: Dictionary, made: Dictionary, name: str, action: RenameLabel) -> dict[str, Table]:
    parent = made.tables[name]
    old, new = (before.binder.partition_key_types(one, one.tables[name]) for one in (before, made))
    if old == new:
        return {}
    if parent.partition_key and parent.partition_key.strategy == "hash":
        raise NotSupportedError(f'renaming an enum label in the hash partition key of "{name}" is not supported')

    def convert(text: str, at: int) -> str:
        if old[at] == new[at]:
            return text
        return new[at].format(relabelled(new[at], old[at].parse(text), {action.label: action.new_label}))

    return {
        one.name: replace(one, partition_of=place._replace(bound=with_values(place.bound, convert)))
        for one in partitions_of(made, parent)
        if (place := one.partition_of) is not None
    }
