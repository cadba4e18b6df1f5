"""Replaces DISTRIBUTED tables that are believed to be empty on all nodes, so that their types can change freely.

A replacement has the same definition under a new ID. Everything else knows a table by its name, and stays. The nodes
treat that like DROP TABLE and CREATE TABLE, so no exchange, version vector or pending commit mixes the two tables.

A node may have rows nevertheless. It saves them, and the rows that reference them become orphans. Their tables are
therefore marked (:mod:`exdbsql.schema.model.late_constraints`).
"""

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.late_constraints import with_late_constraints
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class ReplaceEmptyTables(DdlStatement):
    """It has no SQL syntax. It names IDs, so that a repetition cannot meet a table that nobody has checked."""

    table_ids: tuple[int, ...]


def replace_empty_tables(dictionary: Dictionary, stmt: ReplaceEmptyTables) -> Dictionary:
    """The dictionary with new IDs for those of the tables that still exist."""
    old = filter(None, map(dictionary.table_by_id, stmt.table_ids))
    new = {table.name: replace(table, id=number) for number, table in enumerate(old, dictionary.next_table_id)}
    made = dictionary.changed(tables=dictionary.tables.updated(new), next_table_id=dictionary.next_table_id + len(new))
    children = [child for name in new for child, _ in made.referencing(name) if child.name not in new]
    return with_late_constraints(made, children)
