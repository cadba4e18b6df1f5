"""Chooses the table locks of DDL, as PostgreSQL does."""

from collections import Counter
from dataclasses import replace

from exdbsql.engine.ddl.definition_changes import checked_indexes, has_same_values, is_same_table, keeps_rows
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.sequences import restarted_by
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.isolation.lock_modes import ACCESS_EXCLUSIVE_LOCK, ACCESS_SHARE_LOCK, SHARE_UPDATE_EXCLUSIVE_LOCK
from exdbsql.schema.model.changed_objects import changed_sequences, changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.objects.table import ForeignKey, Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, default_partition, subtree_of
from exdbsql.schema.model.statements.ddl_actions import (
    AddConstraint,
    AlterAction,
    AttachPartition,
    DetachPartition,
    RenameTable,
    SetFiring,
    StorageSetting,
    ValidateConstraint,
)
from exdbsql.schema.model.statements.ddl_statements import (
    AlterIndex,
    AlterPolicy,
    AlterPublication,
    AlterTable,
    AlterTrigger,
    CreateIndex,
    CreatePartition,
    CreatePolicy,
    CreateTrigger,
    CreateView,
    DdlStatement,
    DropIndex,
    DropPolicy,
    DropTable,
    DropTrigger,
)
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.types.nested_types import user_types


def named_locks(dictionary: Dictionary, statement: DdlStatement) -> dict[int, int]:
    """The lock modes by table id for the tables that DDL names. It takes them before it is checked."""
    match statement:
        case AlterTable(name=name, actions=actions):
            names, mode = [name], max(map(_mode_of, actions), default=modes.ACCESS_EXCLUSIVE_LOCK)
        case CreateIndex(index=index):
            names, mode = (
                [index.table],
                modes.SHARE_UPDATE_EXCLUSIVE_LOCK if is_concurrent(statement) else modes.SHARE_LOCK,
            )
        case CreateTrigger(trigger):
            names, mode = [trigger.relation], modes.SHARE_ROW_EXCLUSIVE_LOCK
        case AlterTrigger(relation=name) | DropTrigger(relation=name):
            names, mode = [name], modes.ACCESS_EXCLUSIVE_LOCK
        case CreatePolicy() | AlterPolicy() | DropPolicy():
            names, mode = [statement.relation], modes.ACCESS_EXCLUSIVE_LOCK
        case AlterPublication():
            names, mode = [one.name for one in statement.tables], modes.SHARE_UPDATE_EXCLUSIVE_LOCK
        case DropTable():
            names, mode = list(statement.names), modes.ACCESS_EXCLUSIVE_LOCK
        case DropIndex():
            names = [dictionary.indexes[name].table for name in statement.names if name in dictionary.indexes]
            mode = modes.ACCESS_EXCLUSIVE_LOCK
        case AlterIndex(name=name) if name in dictionary.indexes:
            names, mode = [dictionary.indexes[name].table], modes.SHARE_LOCK
        case CreateView(view=view):
            names, mode = list(read_relations(view.query)), modes.ACCESS_SHARE_LOCK
        case _:
            names, mode = [], modes.ACCESS_SHARE_LOCK
    return _locks_in_trees(dictionary, statement, list(filter(None, map(dictionary.tables.get, names))), mode)


def is_concurrent(statement: DdlStatement) -> bool:
    """Whether a statement lets others write to the table that it changes. It takes none of the `implied_locks`."""
    return isinstance(statement, CreateIndex) and statement.concurrently


def indexed_tables(before: Dictionary, made: Dictionary) -> dict[int, bool]:
    """The ids of the existing tables that gain an index, each with whether a new index can reject a row."""
    names = {made.indexes[name].table for name in before.indexes.changed_keys(made.indexes) if name in made.indexes}
    pairs = [(before.table_by_id(made.tables[name].id), made.tables[name]) for name in sorted(names)]
    return {new.id: checked_indexes(before, old) != checked_indexes(made, new) for old, new in pairs if old is not None}


def _mode_of(action: AlterAction) -> int:
    if isinstance(action, StorageSetting) and action.has_effect:
        return modes.SHARE_ROW_EXCLUSIVE_LOCK  # The transaction's private copy of the table would miss other writes.
    if isinstance(action, ValidateConstraint | StorageSetting):
        return modes.SHARE_UPDATE_EXCLUSIVE_LOCK
    if isinstance(action, SetFiring) or (
        isinstance(action, AddConstraint) and isinstance(action.constraint, ForeignKey)
    ):
        return modes.SHARE_ROW_EXCLUSIVE_LOCK
    return modes.ACCESS_EXCLUSIVE_LOCK


def implied_locks(before: Dictionary, made: Dictionary) -> dict[int, int]:
    """The lock modes by table id for all tables that DDL changes, and those that gain or lose a reference."""
    locks: dict[int, int] = {}
    changed = changed_tables(before, made)
    for old, new in changed:
        if old is None:
            continue
        if new is None or new.name != old.name or new.column_names != old.column_names:
            locks[old.id] = modes.ACCESS_EXCLUSIVE_LOCK
        elif not has_same_values(old, new):  # ALTER TYPE converts the rows, so their locks could not follow.
            locks[old.id] = modes.EXCLUSIVE_LOCK
        elif not is_same_table(old, new) or made.indexes_of(new.name) != before.indexes_of(old.name):
            locks[old.id] = modes.SHARE_ROW_EXCLUSIVE_LOCK
    for name in before.triggers.changed_keys(made.triggers):
        if name in before.tables:
            locks.setdefault(before.tables[name].id, modes.SHARE_ROW_EXCLUSIVE_LOCK)
    for old, new in changed:
        had, has = _parents(before, old), _parents(made, new)
        for parents, mode in ((has - had, modes.SHARE_ROW_EXCLUSIVE_LOCK), (had - has, modes.ACCESS_EXCLUSIVE_LOCK)):
            for parent in parents:
                if (table := before.table_by_id(parent)) is not None:
                    locks |= {one.id: max(locks.get(one.id, 0), mode) for one in subtree_of(before, table)}
    return locks


def rewritten_tables(catalog: PrivateCatalog) -> set[int]:
    """The IDs of the committed tables whose rows a transaction's DDL drops, or gives other keys or values."""
    dropped = {old.id for old, new in changed_tables(catalog.base, catalog.dictionary) if old and not new}
    return dropped | {
        table_id
        for table_id, one in catalog.altered.items()
        if one.is_emptied
        or one.has_new_keys
        or not keeps_rows(one.mapping, one.origin.definition, one.store.definition)
    }


def sequence_locks(before: Dictionary, made: Dictionary, statement: DdlStatement) -> dict[int, int]:
    """The lock modes by id for the sequences that DDL restarts, alters or drops. They make nextval and setval wait."""
    steps = [statement]
    if isinstance(statement, AlterTable):
        steps = [replace(statement, actions=(action,)) for action in statement.actions]
    locks = {one: modes.SHARE_ROW_EXCLUSIVE_LOCK for step in steps for one in restarted_by(step, made)}
    for old, new in changed_sequences(before, made):
        if old is not None and new is None:
            locks[old.id] = modes.ACCESS_EXCLUSIVE_LOCK
        elif old is not None and new is not None and replace(old, owned_by=new.owned_by) != new:
            locks[old.id] = modes.SHARE_ROW_EXCLUSIVE_LOCK
    return locks


def _parents(dictionary: Dictionary, table: Table | None) -> Counter[int]:
    """How many foreign keys of a table reference each table, by id."""
    return Counter(dictionary.tables[key.parent].id for key in (table.foreign_keys if table else ()))


def name_locks(before: Dictionary, made: Dictionary) -> dict[str, int]:
    """The lock modes by name for new relations, for changed types and routines, and for those that changes use."""
    changed = [new for old, new in changed_tables(before, made) if new is not None and new != old]
    types = [one for table in changed for column in table.columns for one in user_types(column.domain or column.type)]
    names = [
        *(name for table in changed for name in (table.name, *(key.name for key in table.unique_keys))),
        *before.indexes.changed_keys(made.indexes),
        *before.sequences.changed_keys(made.sequences),
        *before.views.changed_keys(made.views),
    ]
    known, now = before.relation_names(), made.relation_names()
    entries = [(part, key) for part, key, _, _ in changed_entries(parts_of(before), parts_of(made))]
    called = {term[1] for entry in entries for term in made.terms_of(*entry) if term[0] == "routine"}
    return {
        **{f"routine {name}": modes.SHARED for name in sorted(called) if name in before.routines},
        **{f"{part[:-1]} {key}": modes.EXCLUSIVE for part, key in entries if part in ("routines", "triggers")},
        **{f"type {kind.name}": modes.SHARED for kind in types if kind.name in before.types},
        **{
            f"type {name}": modes.EXCLUSIVE
            for name in before.types.changed_keys(made.types)
            if name in before.types and made.types.get(name) != before.types[name]
        },
        **{f"relation {name}": modes.EXCLUSIVE for name in names if name in now and name not in known},
    }


def _locks_in_trees(dictionary: Dictionary, statement: DdlStatement, named: list[Table], mode: int) -> dict[int, int]:
    """The lock modes by table ID for a statement that needs `mode` on the tables that it names. Parents come first."""
    locks: dict[int, int] = {}
    match statement:
        case CreatePartition(table) if table.name not in dictionary.tables:
            return _for_new_bounds(dictionary, statement.parent, "", ACCESS_EXCLUSIVE_LOCK)
        case AlterTable(parent, (AttachPartition(name) | DetachPartition(name, "concurrently" | "finalize"),)):
            return _for_new_bounds(dictionary, parent, name, SHARE_UPDATE_EXCLUSIVE_LOCK)
        case AlterTable(parent, (DetachPartition(name),)):
            return _for_new_bounds(dictionary, parent, name, ACCESS_EXCLUSIVE_LOCK)
        case AlterTable(_, (RenameTable(),)) | CreateView():
            return {table.id: mode for table in named}
        case DropTable():
            for place in filter(None, (table.partition_of for table in named)):
                wanted = _for_new_bounds(dictionary, place.parent, "", mode)
                locks |= {one: max(found, locks.get(one, found)) for one, found in wanted.items()}
    tables = named if statement.only else [one for table in named for one in subtree_of(dictionary, table)]
    return locks | {table.id: mode for table in tables}


def _for_new_bounds(dictionary: Dictionary, name: str, partition: str, mode: int) -> dict[int, int]:
    """The locks for a table that gains or loses a partition. That also changes what its default partition accepts."""
    if (parent := dictionary.tables.get(name)) is None:
        return {}
    tops = filter(None, (default_partition(dictionary, parent), dictionary.tables.get(partition)))
    return {
        **{one.id: ACCESS_SHARE_LOCK for one in reversed(ancestors_of(dictionary, parent))},
        parent.id: mode,
        **{one.id: ACCESS_EXCLUSIVE_LOCK for top in tops for one in subtree_of(dictionary, top)},
    }
