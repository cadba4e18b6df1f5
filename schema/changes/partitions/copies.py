"""Gives partitions their copies of a parent's indexes, keys, foreign keys and row triggers.

An equivalent index or foreign key that a partition already has becomes the copy.
"""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.entries import with_entry
from exdbsql.schema.changes.partitions.steps import Steps
from exdbsql.schema.errors import ProgrammingError, invalid_object
from exdbsql.schema.lexer.stored_names import bare_name, sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import SUPERUSER, schema_key
from exdbsql.schema.model.objects.object_errors import wrong_kind
from exdbsql.schema.model.objects.partitions import Copy, CopyKind
from exdbsql.schema.model.objects.table import ForeignKey, IndexDef, UniqueKey
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.partitioning.partition_members import table_of_index
from exdbsql.schema.model.partitioning.partition_tree import copy_of, is_valid_index, original_of
from exdbsql.schema.model.statements.ddl_actions import AddConstraint
from exdbsql.schema.model.statements.ddl_statements import AttachIndex, CreateIndex, CreateTrigger
from exdbsql.schema.model.table_rules import with_constraints
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.threads.recursion import recursive

type Member = UniqueKey | IndexDef | ForeignKey


def members_of(dictionary: Dictionary, name: str) -> dict[tuple[CopyKind, str], Member]:
    """The keys, indexes and foreign keys of a table, by kind and stored name."""
    table = dictionary.tables[name]
    members: list[Member] = [*table.unique_keys, *dictionary.indexes_of(name), *table.foreign_keys]
    return {(_kind_of(one), one.name): one for one in members}


def _kind_of(member: Member) -> CopyKind:
    return "foreign key" if isinstance(member, ForeignKey) else "index"


def copy_new_members(steps: Steps, before: Dictionary, name: str, role: str) -> list[Member]:
    """Give all partitions of a table the members that it has gained since `before`, and return these."""
    known = members_of(before, name)
    added = [one for key, one in members_of(steps.dictionary, name).items() if key not in known]
    for member in added:
        for partition in steps.partitions(name):
            copy_member(steps, name, member, partition, role)
    return added


@recursive
def copy_member(steps: Steps, parent: str, member: Member, name: str, role: str = SUPERUSER) -> None:
    """Give the partition `name`, and those below it, a copy of a member of `parent`. `role` creates the indexes."""
    before, table = steps.dictionary, steps.table(name)
    for (kind, own), candidate in members_of(before, name).items():
        is_free = _implements(candidate, member) and original_of(table, own, kind) is None
        if is_free and (kind != "index" or is_valid_index(before, table, own)):
            _record(steps, name, candidate, member)
            return
    if _kind_of(member) == "index" and not table.is_temporary:
        before.access.require(role, schema_key(name), "CREATE")
    if isinstance(member, IndexDef):
        steps.run(CreateIndex(replace(member, name="", table=name)))
    elif isinstance(member, UniqueKey):
        is_primary = member == steps.table(parent).declared_primary_key
        steps.alter(name, AddConstraint(replace(member, name=""), is_primary))
    else:
        same = sibling_name(name, member.name)
        steps.alter(name, AddConstraint(replace(member, name="" if same in before.constraint_names(table) else same)))
    (copy,) = copy_new_members(steps, before, name, role)
    _record(steps, name, copy, member)


def _implements(candidate: Member, member: Member) -> bool:
    """A constraint can implement a unique index, but not the reverse. `_record` adapts its INCLUDE."""
    if isinstance(candidate, UniqueKey) and isinstance(member, UniqueKey):  # Either may have had its INCLUDE skipped.
        candidate = replace(candidate, include=member.include)
    if isinstance(member, IndexDef) and isinstance(candidate, UniqueKey) and not candidate.deferrable:
        candidate = (candidate if member.include else replace(candidate, include=())).as_index("")
    return _anonymous(candidate) == _anonymous(member)


def _anonymous(member: Member) -> Member:
    return replace(member, name="", table="", options=()) if isinstance(member, IndexDef) else replace(member, name="")


def _record(steps: Steps, name: str, copy: Member, original: Member) -> None:
    if isinstance(copy, UniqueKey) and not isinstance(original, ForeignKey):  # DROP COLUMN must drop both or neither.
        adapted = replace(copy, include=original.include)
        table = with_constraints(steps.table(name), lambda one: adapted if one == copy else one)
        steps.record(with_entry(steps.dictionary, "tables", name, table))
    place = steps.table(name).partition_of
    assert place is not None
    added = Copy(_kind_of(copy), bare_name(copy.name), bare_name(original.name))
    steps.place(name, place._replace(copies=tuple(sorted((*place.copies, added)))))


def follow_rename(steps: Steps, before: Dictionary, name: str, kind: CopyKind, old: str, new: str) -> None:
    """Update the records of a renamed member, in its own table and in the partitions of that table."""
    renamed = {(kind, bare_name(old)): bare_name(new)}
    if (place := before.tables[name].partition_of) is not None:
        copies = (one._replace(name=renamed.get((one.kind, one.name), one.name)) for one in place.copies)
        steps.place(name, place._replace(copies=tuple(sorted(copies))))
    for partition in steps.partitions(name):
        if (place := before.tables[partition].partition_of) is not None:
            copies = (
                one._replace(original=renamed.get((one.kind, one.original), one.original)) for one in place.copies
            )
            steps.place(partition, place._replace(copies=tuple(copies)))


@recursive
def copy_trigger(steps: Steps, trigger: Trigger, name: str, *, replaces: bool = False) -> None:
    """Give the partition `name`, and those below it, a copy of a row trigger."""
    steps.run(CreateTrigger(replace(trigger, relation=name), replaces))
    for partition in steps.partitions(name):
        copy_trigger(steps, trigger, partition, replaces=replaces)


def attach_index(steps: Steps, statement: AttachIndex) -> None:
    """Apply ALTER INDEX ... ATTACH PARTITION."""
    dictionary, name, child = steps.dictionary, statement.name, statement.partition
    parent, table = table_of_index(dictionary, name), table_of_index(dictionary, child)
    for missing in (one for one in (name, child) if one not in dictionary.relation_names()):
        dictionary.table(missing)
    if parent is None or parent.partition_key is None:
        raise wrong_kind(name, "a partitioned index")
    if table is None:
        raise invalid_object(f'"{child}" is not an index')
    if original_of(table, child) == name:
        return
    member, copy = (
        members_of(dictionary, parent.name)["index", name],
        members_of(dictionary, table.name)["index", child],
    )
    is_partition = table.partition_of is not None and table.partition_of.parent == parent.name
    message = f'cannot attach index "{child}" as a partition of index "{name}"'
    for is_wrong, detail in (
        (not is_partition, f'Index "{child}" is not an index on any partition of table "{parent.name}".'),
        (copy_of(table, name), f'Another index is already attached for partition "{table.name}".'),
        (original_of(table, child), f'Index "{child}" is already attached to another index.'),
    ):
        if is_wrong:
            raise ProgrammingError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE, detail=detail)
    if not _implements(copy, member):
        detail = "The index definitions do not match."
        raise invalid_object(message, detail=detail)
    _record(steps, table.name, copy, member)
