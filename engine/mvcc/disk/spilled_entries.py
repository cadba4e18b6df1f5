"""The entries of spilled rows in one secondary index."""

from collections.abc import Collection, Iterable
from operator import itemgetter
from typing import Any

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.disk.entry_keys import END, encode_value, entry_keys
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.versions import Row
from exdbsql.schema.errors import Error
from exdbsql.schema.types.key_encoding import encode_key


def identity_of(index: Index) -> object:
    """Return a value that is equal for indexes with the same entries. A commit with DDL has new `Index` objects."""
    return (index.positions, tuple(null.is_low for null in index.order.nulls)) if type(index) is Index else index


class SpilledEntries:
    """A key space of entries (:mod:`.entry_keys`).

    Attributes:
        has_failed: whether an expression has failed for a row. A commit then computes the entries again, and records that.
    """

    def __init__(self, index: Index, space: KeySpace, has_failed: bool = False) -> None:
        self.index, self.space, self.has_failed = index, space, has_failed

    def of(self, stored_keys: Collection[bytes], rows: Collection[Row]) -> list[tuple[bytes, bytes]]:
        """Return the entries of some rows, each with its stored key."""
        index, pairs = self.index, zip(stored_keys, rows, strict=True)
        if type(index) is Index and not any(null.is_low for null in index.order.nulls):  # faster column by column
            columns = (map(encode_key, map(itemgetter(at), rows)) for at in index.positions)
            return list(zip(map(b"".join, zip(*columns, stored_keys, strict=True)), stored_keys, strict=True))
        value_of = self._computed if index.is_computed else index.value_of
        return [(entry, key) for key, row in pairs for entry in entry_keys(index, key, row, value_of)]

    def _computed(self, row: Row) -> Any:
        try:
            return self.index.verify(row)
        except Error:
            self.has_failed = True
            return self.index.value_of(row)

    def repeats_any(self, values: Iterable[Any]) -> bool:
        """Whether several rows have one of the values that a unique index would refuse."""
        index, read = self.index, self.space.pinned().read
        starts = sorted(encode_value(index, value) for value in values if not index.is_null(value))
        return any(len(read(start, start + END, False, 2)[0]) > 1 for start in starts)

    def has_repeats(self) -> bool:
        """Whether several rows have any one value, which may be NULL."""
        last: list[bytes] = []
        for entries, stored_keys in self.space.batches():
            values = [*last, *map(bytes.removesuffix, entries, stored_keys)]
            if len(set(values)) < len(values):
                return True
            last = values[-1:]
        return False
