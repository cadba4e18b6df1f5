"""Finds the foreign keys that concern the rows of a table, which may belong to a partition tree."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ForeignKey, Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, copy_of, partitions_of, subtree_of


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
