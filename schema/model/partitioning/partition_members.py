"""Finds the key columns, indexes and triggers that the tables of a partition tree share."""

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.partitioning.partition_tree import all_copies
from exdbsql.schema.model.text.expressions import referenced_columns


def key_columns(table: Table) -> list[str]:
    """The columns that the partition key of a table reads."""
    parts = table.partition_key.parts if table.partition_key else ()
    return [name for one in parts for name in (referenced_columns(one.expression) if one.expression else [one.name])]


def index_subtree_of(dictionary: Dictionary, table: Table, name: str) -> list[tuple[Table, str]]:
    """An index or unique key and its copies at any depth, each after its table, level by level."""
    return [(table, name), *all_copies(dictionary, table, name, "index")]


def table_of_index(dictionary: Dictionary, name: str) -> Table | None:
    """The table that has an index or a unique key of this name, or None."""
    index = dictionary.indexes.get(name)
    return dictionary.table_of_key(name) if index is None else dictionary.tables.get(index.table)


def row_triggers(dictionary: Dictionary, table: str) -> dict[str, Trigger]:
    """The triggers of a table that its partitions copy, by name."""
    return {one.name: one for one in dictionary.triggers.get(table, ()) if one.for_each_row}
