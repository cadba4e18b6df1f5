"""Decides which saved keys this process would compute differently (:mod:`exdbsql.schema.versioning.outside_data`).

A table in memory computes all its keys at each start. A table on disk does so only if their sources have changed.
"""

import unicodedata

from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.versioning.outside_data import Stamp, matches, stamp


def is_worth_saving(index: Index) -> bool:
    """An index with a problem is built again at each start, which reports the problem again."""
    return index.is_usable and not (isinstance(index, ComputedIndex) and index.warnings)


def stamp_of(index: Index) -> Stamp | None:
    """Describe the sources of an index's entries, or return None if they follow from the rows alone."""
    if isinstance(index, ComputedIndex) and (index.is_functional or index.is_inverted):
        return stamp(index.is_functional and index.may_read_zones)
    return None


def is_current(saved: Stamp | None) -> bool:
    """Whether entries with this result of `stamp_of` are valid."""
    return saved is None or matches((tuple(saved[0]), saved[1]))


def case_rules(table: Table) -> str:
    """Return the Unicode version if the table has a string type such as citext, whose keys may depend on it, or ""."""
    found = (TYPES.in_folder(kind.name) for column in table.columns for kind in column.type.scalar_types)
    return unicodedata.unidata_version if any(one and one.layout[0] == "S" for one in found) else ""
