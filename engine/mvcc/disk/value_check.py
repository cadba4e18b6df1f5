"""Checks a stream of rows against the constraint of a new index."""

from collections.abc import Callable
from typing import Any

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.disk.entry_keys import encode_value
from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.versions import Key


class ValueCheck:
    """The values that rows have taken in a unique index or an EXCLUDE constraint, in a temporary key space."""

    def __init__(self, index: Index, disk: Disk) -> None:
        self._index, self._taken = index, disk.new_space()
        self._highest = b""
        self._searched: Any = index.new_entries(is_ordered=True)

    def add(self, keys: list[Key], values: list[Any], refuse: Callable[[Any], None]) -> None:
        """Take the values of new rows. `refuse` gets a duplicate value, or a pair of conflicting ones."""
        if isinstance(index := self._index, ExclusionIndex):
            self._searched.add_many(pairs := [pair for pair in zip(values, keys, strict=True) if index.holds(pair[0])])
            if clash := self._searched.first_clash(pairs):
                refuse(clash)
        elif index.unique:
            self._take(self._encoded(values), refuse)

    def remove(self, keys: list[Key], values: list[Any]) -> None:
        """Release the values of rows that were added."""
        if isinstance(index := self._index, ExclusionIndex):
            self._searched.remove_many([pair for pair in zip(values, keys, strict=True) if index.holds(pair[0])])
        elif index.unique:
            self._taken.write((data, None) for data, _ in self._encoded(values))

    def _take(self, encoded: list[tuple[bytes, Any]], refuse: Callable[[Any], None]) -> None:
        doubtful = [data for data, _ in encoded if data <= self._highest]  # Ascending values need no read.
        seen = {data for data, found in zip(doubtful, self._taken.get_many(doubtful), strict=True) if found is not None}
        for data, value in encoded:
            if data in seen:
                refuse(value)
            seen.add(data)
        self._taken.write([(data, b"") for data, _ in encoded])
        self._highest = max((self._highest, *seen))

    def _encoded(self, values: list[Any]) -> list[tuple[bytes, Any]]:
        index = self._index
        return [(encode_value(index, value), value) for value in values if not index.is_null(value)]
