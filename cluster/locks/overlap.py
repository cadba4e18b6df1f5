"""The keys of a lock space in which two keys conflict as the rows of an exclusion constraint do, not by equality."""

from collections.abc import Hashable, Iterable, Sequence
from typing import Final

from exdbsql.schema.values.spans import ConflictSet, comparison_of

ALL: Final = None
"""Stands for all keys of a lock space."""


class OverlappingKeys(set[Hashable]):
    """A set with an index that is built on first use. The index keeps removed keys, and a search skips them."""

    __slots__ = ("_comparison", "_index", "_indexed", "_operators")

    def __init__(self, operators: Sequence[str], keys: Iterable[Hashable] = ()) -> None:
        super().__init__(keys)
        self._operators = operators
        self._comparison = comparison_of(tuple(operators))
        self._index: ConflictSet | None = None
        self._indexed: set[Hashable] = set()

    def copy(self) -> OverlappingKeys:
        """Return the same keys without the index."""
        return OverlappingKeys(self._operators, self)

    def update(self, *groups: Iterable[Hashable]) -> None:
        """Add keys. No other method may add one."""
        for keys in map(tuple, groups):
            super().update(keys)
            if ALL in self:  # Its holder adds and removes any number of keys.
                self._index = None
            elif self._index is not None:
                self._add_to_index(keys)

    def isdisjoint(self, other: Iterable[Hashable]) -> bool:
        """Whether no key conflicts with one of `other`. The cost depends on the smaller side."""
        if isinstance(other, OverlappingKeys) and len(other) > len(self):
            return other.isdisjoint(self)
        if ALL in self or ALL in other:
            return False
        if len(self) == 1:
            (own,) = self
            return not any(self._comparison.conflict(own, key) for key in other)
        index = self._index or self._add_to_index(self)
        return not any(found in self for key in other for found in index.conflicting(key))

    def _add_to_index(self, keys: Iterable[Hashable]) -> ConflictSet:
        index, self._index = self._index, None  # after an interrupt, the index is built again
        if index is None:
            index, self._indexed = ConflictSet(self._comparison), set()
        for key in keys:
            if key not in self._indexed:
                self._indexed.add(key)
                index.add(key)
        self._index = index
        return index
