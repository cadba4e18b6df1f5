"""Finds the relatives of a table in its partition tree, and the copies of indexes and foreign keys."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from exdbsql.schema.lexer.stored_names import bare_name, sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ForeignKey, IndexColumn, IndexDef, Table


def partitions_of(dictionary: Dictionary, table: Table) -> list[Table]:
    """The direct partitions of a table, by ID."""
    if table.partition_key is None:
        return []
    names = dictionary.structure.keys(("partition of", table.name), "tables")
    return sorted((dictionary.tables[name] for name in names), key=lambda one: one.id)


def default_partition(dictionary: Dictionary, table: Table) -> Table | None:
    """The default partition of a table, or None."""
    names = dictionary.structure.keys(("default of", table.name), "tables")
    return dictionary.tables[names[0]] if names else None


def parent_of(dictionary: Dictionary, table: Table) -> Table | None:
    """The table of which `table` is a partition, or None."""
    return None if table.partition_of is None else dictionary.tables[table.partition_of.parent]


def ancestors_of(dictionary: Dictionary, table: Table) -> list[Table]:
    """The parent of a table, its parent, and so on up to the root."""
    found = []
    while (parent := parent_of(dictionary, table)) is not None:
        found.append(table := parent)
    return found


def subtree_of(dictionary: Dictionary, table: Table) -> list[Table]:
    """A table and its partitions at any depth, level by level."""
    found = [table]
    for one in found:
        found += partitions_of(dictionary, one)
    return found


def with_partitions(dictionary: Dictionary, tables: Iterable[Table]) -> list[Table]:
    """Some tables and their partitions at any depth."""
    return [one for table in tables for one in subtree_of(dictionary, table)]


def leaves_of(dictionary: Dictionary, table: Table) -> list[Table]:
    """The tables that store the rows of `table`. An ordinary table is its own leaf."""
    return [one for one in subtree_of(dictionary, table) if one.partition_key is None]


def key_as_index(table: Table) -> IndexDef:
    """The partition key in the form of an index, whose parts the query layer can bind and compile."""
    assert table.partition_key is not None
    columns = tuple(IndexColumn(part.name, expression=part.expression) for part in table.partition_key.parts)
    return IndexDef(table.name, table.name, columns)


def copy_of(partition: Table, original: str, kind: str = "index") -> str | None:
    """The stored name of a partition's copy of its parent's index, unique key or foreign key."""
    copies = partition.partition_of.copies if partition.partition_of else ()
    names = (one.name for one in copies if (one.kind, one.original) == (kind, bare_name(original)))
    return next((sibling_name(partition.name, name) for name in names), None)


def original_of(partition: Table, copy: str, kind: str = "index") -> str | None:
    """The inverse of `copy_of`."""
    if (place := partition.partition_of) is None:
        return None
    names = (one.original for one in place.copies if (one.kind, one.name) == (kind, bare_name(copy)))
    return next((sibling_name(place.parent, name) for name in names), None)


def is_valid_index(dictionary: Dictionary, table: Table, name: str) -> bool:
    """Whether all leaves have a copy of an index or unique key. One that was created with ONLY may lack some."""
    todo = [(table, name)]
    for parent, original in todo:
        for partition in partitions_of(dictionary, parent):
            if (copy := copy_of(partition, original)) is None:
                return False
            todo.append((partition, copy))
    return True


def keys_to_rows(dictionary: Dictionary, name: str) -> Sequence[tuple[Table, ForeignKey]]:
    """The foreign keys to a table, its ancestors and its partitions, each with its referencing table."""
    table = dictionary.tables.get(name)
    if table is None or (table.partition_key is None and table.partition_of is None):
        return dictionary.referencing(name)
    relatives = *ancestors_of(dictionary, table), *subtree_of(dictionary, table)
    return [found for one in relatives for found in dictionary.referencing(one.name)]


def keys_from_rows(dictionary: Dictionary, table: Table) -> list[ForeignKey]:
    """The foreign keys of a table and of its partitions."""
    return [key for one in subtree_of(dictionary, table) for key in one.foreign_keys]


def all_copies(dictionary: Dictionary, table: Table, name: str, kind: str) -> Iterator[tuple[Table, str]]:
    """The copies of an index or a foreign key at any depth, each after its partition."""
    todo = [(table, name)]
    for parent, original in todo:
        for partition in partitions_of(dictionary, parent):
            if (copy := copy_of(partition, original, kind)) is not None:
                todo.append((partition, copy))
                yield partition, copy
