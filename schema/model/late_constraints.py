"""Marks the tables whose rows may break their constraints.

A *late* constraint is added to a DISTRIBUTED table whose rows are on several nodes. The rules:

1. Only the node that runs the DDL validates its rows. No other node's rows decide the outcome (R2).
2. Each node enforces the constraint for new writes. Its older rows stay, as under NOT VALID.
3. An exchange rejects a change whose merged row breaks it. Such DDL therefore needs a table with a quarantine.
4. The table gets `Table.has_late_constraints`. Plans, indexes and checks then rely on no constraint but its primary key.

The mark is permanent, and equal on all nodes. A scan could not lift it for one node: an open transaction, an in-doubt
commit or a prepared exchange can still add older rows, and an old snapshot can still read the corrected ones.

A partition tree is marked as a whole, because one plan serves all its tables. The mark is not part of the canonical DDL.
"""

from collections.abc import Iterable

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, with_partitions
from exdbsql.schema.structures.copies import replace


def with_late_constraints(dictionary: Dictionary, tables: Iterable[Table]) -> Dictionary:
    """Mark some tables of a dictionary, and their partition trees. The version stays."""
    present = filter(None, (dictionary.table_by_id(table.id) for table in tables))
    paths = ([table, *ancestors_of(dictionary, table)] for table in present)
    roots = {path[-1].name: path[-1] for path in paths if not all(one.has_late_constraints for one in path)}
    marked = {one.name: replace(one, has_late_constraints=True) for one in with_partitions(dictionary, roots.values())}
    return replace(dictionary, tables=dictionary.tables.updated(marked)) if marked else dictionary


def is_in_marked_tree(dictionary: Dictionary, table: Table) -> bool:
    """Whether a table or one of its ancestors has the mark."""
    return any(one.has_late_constraints for one in (table, *ancestors_of(dictionary, table)))
