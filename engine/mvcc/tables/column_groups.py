"""Finds the columns that change together under ``on_conflict = 'newest_column'``.

Columns that share a constraint form a *group*, and a change of one stamps them all. A merge therefore takes a group
from one version, which has met the constraint. The merge itself ignores groups, because nodes learn of a constraint at
different times.

The columns of the primary key join no group, because they never change. Nor do counters, whose sums are checked.
A generated column gets no stamp: a merge computes it again, and its inputs take its place in a group.

A confined site stamps no further column that its role may not update. Its old value would otherwise beat the hub's.
"""

from collections.abc import Iterable, Iterator
from itertools import chain

from exdbsql.engine.mvcc.dots.row_states import Groups
from exdbsql.engine.mvcc.indexing.index_inputs import read_positions
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.row_security import updatable_columns
from exdbsql.schema.model.text.expressions import referenced_columns


def column_groups(table: Table, dictionary: Dictionary, node: int) -> Groups:
    """Return the group of each column on a node."""
    groups = [frozenset(() if one.generated else (at,)) for at, one in enumerate(table.columns)]
    ungrouped = {*table.key_positions, *table.column_positions(table.counters)}
    for shared in _constrained(table, dictionary):
        inputs = set(chain.from_iterable(_inputs(table, at) for at in shared)) - ungrouped
        united = frozenset().union(*(groups[at] for at in inputs))
        for at in united:
            groups[at] = united
    if (site := dictionary.access.admissions.get(node)) is None:
        return groups
    granted = updatable_columns(dictionary, table, site.role)
    return [group & {at, *granted} for at, group in enumerate(groups)]


def _constrained(table: Table, dictionary: Dictionary) -> Iterator[Iterable[int]]:
    """Yield the columns that each constraint reads. The bounds of a partition count as one."""
    for columns in (*(key.columns for key in table.uniques), *(key.columns for key in table.foreign_keys)):
        yield _positions(table, columns)
    for check in table.checks:
        yield _positions(table, referenced_columns(check.expression))
    for index in dictionary.indexes_of(table.name):
        if index.unique or index.exclusion:
            yield read_positions(table, index)
    for key in filter(None, (parent.partition_key for parent in ancestors_of(dictionary, table))):
        names = (referenced_columns(one.expression) if one.expression else (one.name,) for one in key.parts)
        yield _positions(table, tuple(chain.from_iterable(names)))


def _inputs(table: Table, position: int) -> Iterable[int]:
    expression = table.columns[position].generated
    return _positions(table, referenced_columns(expression)) if expression else (position,)


def _positions(table: Table, names: tuple[str, ...]) -> Iterable[int]:
    """A name that is no column stands for the whole row."""
    return table.column_positions(names) if all(map(table.has_column, names)) else range(len(table.columns))
