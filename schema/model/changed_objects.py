"""Finds the tables and sequences that differ between two dictionaries, at the cost of their difference."""

from collections.abc import Iterable

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Sequence, Table
from exdbsql.schema.structures.persistent_map import PersistentMap


def changed_tables(before: Dictionary, after: Dictionary) -> list[tuple[Table | None, Table | None]]:
    """The old and new definition of each table that was created, dropped or changed, in the order of their IDs.

    A table also counts as changed if only its indexes differ.
    """
    indexes = (
        side.indexes.get(name) for name in before.indexes.changed_keys(after.indexes) for side in (before, after)
    )
    indexed = {index.table for index in indexes if index is not None}
    return [
        (old, new)
        for old, new in _paired(before.tables, after.tables, {*before.tables.changed_keys(after.tables), *indexed})
        if old is None or old != new or before.indexes_of(old.name) != after.indexes_of(old.name)
    ]


def changed_sequences(before: Dictionary, after: Dictionary) -> list[tuple[Sequence | None, Sequence | None]]:
    """Like `changed_tables`, for sequences."""
    pairs = _paired(before.sequences, after.sequences, before.sequences.changed_keys(after.sequences))
    return [(old, new) for old, new in pairs if old != new]


def _paired[Numbered: (Table, Sequence)](
    before: PersistentMap[str, Numbered], after: PersistentMap[str, Numbered], names: Iterable[str]
) -> list[tuple[Numbered | None, Numbered | None]]:
    names = list(names)
    old = {before[name].id: before[name] for name in names if name in before}
    new = {after[name].id: after[name] for name in names if name in after}
    return [(old.get(number), new.get(number)) for number in sorted(old.keys() | new.keys())]
