"""Checks a stream of rows against the constraint of a new index."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.encoding.conflicts import candidates
from exdbsql.engine.mvcc.encoding.entry_keys import encode_value
from exdbsql.engine.mvcc.encoding.search_keys import conflict_entries
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.row_encoding import RowCodec

_ANY_VALUE: Final = RowCodec([None])


class ValueCheck:
    """The values that rows have taken in a unique index or an EXCLUDE constraint, in temporary key spaces."""

    def __init__(self, index: Index, disk: Disk) -> None:
        self._index, self._taken, self._values = index, disk.new_space(), disk.new_space()
        self._highest = b""

    def add(self, keys: list[Key], values: list[Any], refuse: Callable[[Any], None]) -> None:
        """Take the values of new rows. `refuse` gets a duplicate value, or a pair of conflicting ones."""
        if isinstance(index := self._index, ExclusionIndex):
            for key, value in zip(keys, values, strict=True):
                self._exclude(index, encode_key(key), value, refuse)
        elif index.unique:
            self._take(self._encoded(values), refuse)

    def remove(self, keys: list[Key], values: list[Any]) -> None:
        """Release the values of rows that were added."""
        if isinstance(index := self._index, ExclusionIndex):
            pairs = zip(map(encode_key, keys), values, strict=True)
            self._taken.write((entry, None) for pair in pairs for entry in _search_entries(index, *pair))
        elif index.unique:
            self._taken.write((data, None) for data, _ in self._encoded(values))

    def _exclude(self, index: ExclusionIndex, stored_key: bytes, value: Any, refuse: Callable[[Any], None]) -> None:
        for data in filter(None, map(self._values.get, candidates(self._taken, index, value))):
            if index.conflict(other := _ANY_VALUE.decode(data)[0], value):
                refuse((other, value))
        for entry in _search_entries(index, stored_key, value):
            self._taken.write([(entry, stored_key)])
            self._values.write([(stored_key, _ANY_VALUE.encode((value,)))])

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


def _search_entries(index: ExclusionIndex, stored_key: bytes, value: Any) -> Iterable[bytes]:
    return conflict_entries(index, value, stored_key) if index.holds(value) else ()
