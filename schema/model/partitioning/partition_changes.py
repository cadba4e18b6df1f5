"""Finds the leaves whose partition constraint differs between two dictionaries, and what such a change relies on."""

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.partitions import Bound
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import (
    ancestors_of,
    default_partition,
    leaves_of,
    parent_of,
    partitions_of,
    subtree_of,
)

PARTITIONED: Final = ("partitioned",)
"""The term of all partitioned tables."""


def has_partitioned_tables(dictionary: Dictionary) -> bool:
    """Whether a dictionary has any partition tree."""
    return PARTITIONED in dictionary.structure.entries


def _place(dictionary: Dictionary, table: Table | None) -> tuple[int, Bound] | None:
    place = None if table is None else table.partition_of
    return None if place is None else (dictionary.tables[place.parent].id, place.bound)


def _moved(before: Dictionary, made: Dictionary) -> list[tuple[Table | None, Table | None]]:
    if not (has_partitioned_tables(before) or has_partitioned_tables(made)):
        return []
    return [(old, new) for old, new in changed_tables(before, made) if _place(before, old) != _place(made, new)]


def narrowed_leaves(before: Dictionary, made: Dictionary) -> dict[int, Table]:
    """The leaves whose rows may no longer fit, by ID, each with the new or default partition that it is part of."""
    found: dict[int, Table] = {}
    for _, new in _moved(before, made):
        if new is not None and (parent := parent_of(made, new)) is not None:
            for top in filter(None, (default_partition(made, parent), new)):
                found |= {leaf.id: top for leaf in leaves_of(made, top)}
    return found


def detached_leaves(before: Dictionary, made: Dictionary) -> set[int]:
    """The IDs of the leaves that remain, but have left their place in a tree."""
    tops = [old for old, _ in _moved(before, made) if old is not None and old.partition_of is not None]
    return {leaf.id for top in tops for leaf in leaves_of(before, top) if made.table_by_id(leaf.id)}


def deciding_bounds(dictionary: Dictionary, table: Table) -> list[set[Bound]]:
    """For a table and each ancestor, the bounds from which its partition constraint follows."""
    levels = []
    while table.partition_of is not None:
        parent = dictionary.tables[table.partition_of.parent]
        deciding = partitions_of(dictionary, parent) if table.partition_of.bound.is_default else [table]
        levels.append({one.partition_of.bound for one in deciding if one.partition_of})
        table = parent
    return levels


def relied_on_tables(before: Dictionary, after: Dictionary, part: str, key: Any) -> Iterator[str]:
    """The tables whose definitions and direct partitions must stay as they are beside the change of an entry.

    A change of a table relies on that table, because it must reach all its partitions. A table that enters or leaves a
    tree also relies on its ancestors, its descendants, and the default partition beside it. A new foreign key relies on
    the tree in which it has found the referenced rows.
    """
    if part == "tables" and key in after.tables:
        yield from referenced_trees(after, after.tables[key], before.tables.get(key))
    has_moved = part == "tables" and _place(before, before.tables.get(key)) != _place(after, after.tables.get(key))
    for dictionary in (before, after) if part in ("tables", "indexes", "triggers") else ():
        name = dictionary.indexes[key].table if part == "indexes" and key in dictionary.indexes else key
        if (table := dictionary.tables.get(name)) is None or not table.is_in_partition_tree:
            continue
        yield name
        if has_moved and (ancestors := ancestors_of(dictionary, table)):
            tops = filter(None, (table, default_partition(dictionary, ancestors[0])))
            yield from (one.name for top in tops for one in subtree_of(dictionary, top))
            yield from (one.name for one in ancestors)


def referenced_trees(after: Dictionary, new: Table, old: Table | None = None) -> Iterator[str]:
    """The tables of the trees that a table references, except through the foreign keys that `old` has too."""
    for key in new.foreign_keys:
        parent = after.tables[key.parent]
        if parent.partition_key is not None and (old is None or key not in old.foreign_keys):
            yield from (one.name for one in subtree_of(after, parent))
