"""Decides which bpchar columns keep their trailing spaces (`Column.keeps_padding`).

Foreign, deferrable and partition keys, exclusion constraints and the primary key of a DISTRIBUTED table compare stored
values. A statement that adds one therefore first converts its columns to the form that removes the spaces.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Column, ForeignKey, IndexDef, Table, TableKind, UniqueKey
from exdbsql.schema.model.partitioning.partition_members import key_columns
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.statements.ddl_actions import (
    AddColumn,
    AddConstraint,
    AlterAction,
    AttachPartition,
    SetType,
    UseIndex,
)
from exdbsql.schema.model.statements.ddl_statements import AlterTable, CreatePartition, CreateTable, DdlStatement
from exdbsql.schema.types.sql_types import TEXT, array_of
from exdbsql.schema.types.type_names import parse_type

Group = list[tuple[Table, Column]]
"""Columns whose values are compared with each other."""


def keeping_padding(dictionary: Dictionary, statement: DdlStatement) -> DdlStatement:
    """Stop the trimming of bpchar in the new columns of a statement, unless it compares their stored values."""
    match statement:
        case CreateTable(table) if not statement.exclusions and any(map(_trims, table.columns)):
            primary = table.declared_primary_key
            keys = [AddConstraint(key, key == primary) for key in table.unique_keys]
            keys += map(AddConstraint, table.foreign_keys)
            trimmed = _compared_names(dictionary, table, keys).union(key_columns(table))
            if table.kind is not TableKind.REPLICATED:  # A cluster could not convert its keys for a later foreign key.
                trimmed.update(name for key in table.unique_keys for name in key.columns)
            return replace(statement, table=replace(table, columns=tuple(_padded(c, trimmed) for c in table.columns)))
        case AlterTable(name, actions) if name in dictionary.tables:
            added = [one.column for one in actions if isinstance(one, AddColumn)]
            if any(map(_trims, added)):
                table = dictionary.tables[name]
                steps = [step for one in actions for step in (one.constraints if isinstance(one, AddColumn) else [one])]
                trimmed = _compared_names(dictionary, replace(table, columns=(*table.columns, *added)), steps)
                made = (
                    replace(a, column=_padded(a.column, trimmed)) if isinstance(a, AddColumn) else a for a in actions
                )
                return replace(statement, actions=tuple(made))
    return statement


def _trims(column: Column) -> bool:
    return (column.type.element or column.type).trimmed and column.domain is None


def _padded(column: Column, trimmed: set[str]) -> Column:
    return replace(column, type=column.type.unconstrained) if _trims(column) and column.name not in trimmed else column


def _compared_names(dictionary: Dictionary, table: Table, actions: Sequence[AlterAction]) -> set[str]:
    known = replace(dictionary, tables=dictionary.tables.set(table.name, table))  # It may reference itself.
    return {column.name for group in _compared(known, table, actions) for owner, column in group if owner is table}


def trimming_steps(dictionary: Dictionary, statement: DdlStatement) -> list[AlterTable]:
    """The conversions that must precede a statement."""
    steps = {}
    for group in _groups(dictionary, statement):
        for table, column in group:
            if column.keeps_padding:
                # Programs may rely on text, which CREATE TABLE AS chooses where it cannot store the padding.
                kind = TEXT if any(TEXT in (one.type, one.type.element) for _, one in group) else parse_type("bpchar")
                kind = array_of(kind) if column.type.is_array else kind
                root = [table, *ancestors_of(dictionary, table)][-1]
                action = SetType(column.name, kind, collation=column.collation, only_trims=True)
                steps[root.name, column.name] = AlterTable(root.name, (action,), role=statement.role)
    return list(steps.values())


def _groups(dictionary: Dictionary, statement: DdlStatement) -> Iterable[Group]:
    match statement:
        case CreateTable(table) if table.name in dictionary.tables:
            pass
        case CreatePartition(table) if parent := dictionary.tables.get(statement.parent):
            keyed = (_group(parent, name) for name in key_columns(table))
            return (*keyed, *_compared(dictionary, parent, statement.actions))
        case AlterTable(name, actions) if name in dictionary.tables:
            return _compared(dictionary, dictionary.tables[name], actions)
        case CreateTable(table):
            return _compared(dictionary, table, list(map(AddConstraint, table.foreign_keys)))
    return ()


def _compared(dictionary: Dictionary, table: Table, actions: Sequence[AlterAction]) -> Iterator[Group]:
    is_distributed = table.kind is TableKind.DISTRIBUTED
    for action in actions:
        match action:
            case AddColumn(column, constraints) if constraints and not table.has_column(column.name):
                yield from _compared(dictionary, replace(table, columns=(*table.columns, column)), constraints)
            case AddConstraint(ForeignKey() as key) if parent := dictionary.tables.get(key.parent):
                added = (one.constraint for one in actions if isinstance(one, AddConstraint) and one.primary)
                primary = (next(added, None) if parent.name == table.name else None) or parent.declared_primary_key
                referenced = key.parent_columns or (primary.columns if isinstance(primary, UniqueKey) else ())
                for name, other in zip(key.columns, referenced, strict=False):
                    yield _group(table, name) + _group(parent, other)
            case AddConstraint(UniqueKey() as key) if key.deferrable or (action.primary and is_distributed):
                yield from (_group(table, name) for name in key.columns)
            case AddConstraint(IndexDef() as index):
                yield from (_group(table, part.name) for part in index.columns)
            case UseIndex() if action.deferrable or (action.primary and is_distributed):
                used = (one for one in dictionary.indexes_of(table.name) if one.name == action.index)
                yield from (_group(table, part.name) for one in used for part in one.columns)
            case AttachPartition(name) if partition := dictionary.tables.get(name):
                pairs = (_group(table, one) + _group(partition, one) for one in table.column_names)
                yield from (pair for pair in pairs if not all(one.keeps_padding for _, one in pair))


def _group(table: Table, name: str) -> Group:
    """A missing column gives an empty group, and the statement reports it."""
    return [(table, column) for column in table.columns if column.name == name]
