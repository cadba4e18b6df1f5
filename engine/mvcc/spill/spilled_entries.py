"""The entries of spilled rows in one secondary index."""

from collections.abc import Collection, Iterable
from itertools import pairwise
from operator import eq, itemgetter
from typing import Any

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.encoding.entry_keys import entry_keys, find_values
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.codec import is_identical
from exdbsql.schema.types.key_encoding import encode_key


def identity_of(index: Index) -> object:
    """Return a value that is equal for indexes with the same entries. A commit with DDL has new `Index` objects."""
    if isinstance(index, ComputedIndex):
        return index.recipe
    return index.positions, [null.is_low for null in index.order.nulls]


class SpilledEntries:
    """A key space of entries (:mod:`..encoding.entry_keys`).

    Attributes:
        inputs: the positions of the columns on which an entry depends.
        failed_row: a row for which an expression has failed, or None. It may have been replaced since.
        is_distinct: `has_repeats` has found none, and nothing was added since.
        built_at: `SpilledWrites.changes` when the entries were built from the rows.
    """

    built_at = -1

    def __init__(self, index: Index, space: KeySpace, failed_row: Row | None = None) -> None:
        self.index, self.space, self.failed_row = index, space, failed_row
        self.identity, self.is_distinct = identity_of(index), False
        self.inputs = tuple(index.inputs)

    def of(self, stored_keys: Collection[bytes], rows: Collection[Row]) -> list[tuple[bytes, bytes]]:
        """Return the entries of some rows, each with its stored key."""
        index, pairs, self.is_distinct = self.index, zip(stored_keys, rows, strict=True), False
        if type(index) is Index and not any(null.is_low for null in index.order.nulls):  # faster column by column
            columns = (map(encode_key, map(itemgetter(at), rows)) for at in index.positions)
            return list(zip(map(b"".join, zip(*columns, stored_keys, strict=True)), stored_keys, strict=True))
        value_of = self._computed if index.is_computed else index.value_of
        return [(entry, key) for key, row in pairs for entry in entry_keys(index, key, row, value_of)]

    def _computed(self, row: Row) -> Any:
        try:
            return self.index.verify(row)
        except Error:
            self.failed_row = row
            return self.index.value_of(row)

    def write_difference(self, old: dict[bytes, Row], new: dict[bytes, Row]) -> None:
        """Store the entries that only the new rows have, and with an empty value those that only the old ones have."""
        if old and new and self.inputs:
            read, is_same = itemgetter(*self.inputs), is_identical if self.index.is_computed else eq
            kept = {key for key, row in old.items() if is_same(read(row), read(new[key]))}
            old, new = ({key: rows[key] for key in rows.keys() - kept} for rows in (old, new))
        lost = dict(SpilledEntries(self.index, self.space).of(old, old.values()))
        gained = dict(self.of(new, new.values()))
        self.space.write((entry, gained.get(entry, b"")) for entry in lost.keys() ^ gained.keys())

    def report_failure(self, index: Index) -> None:
        """Tell the index that gets these entries that its expression has failed, if it has."""
        if self.failed_row is not None:
            index.stored_value_of(self.failed_row)

    def repeats_any(self, values: Iterable[Any]) -> bool:
        """Whether several rows have one of the values that a unique index would refuse."""
        distinct = {value for value in values if not self.index.is_null(value)}
        return any(one[0] == other[0] for one, other in pairwise(find_values(self.space, self.index, distinct)))

    def has_repeats(self) -> bool:
        """Whether several rows have any one value, which may be NULL."""
        last: list[bytes] = []
        for entries, stored_keys in self.space.batches():
            values = [*last, *map(bytes.removesuffix, entries, stored_keys)]
            if len(set(values)) < len(values):
                return True
            last = values[-1:]
            give_way()
        self.is_distinct = True
        return False
