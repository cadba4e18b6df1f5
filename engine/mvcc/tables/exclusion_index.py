"""The index of an EXCLUDE constraint: an ordered index whose entries also find the values that conflict with a value.

A search holds a mutex and sees the newest values. Their rows are found through the buckets, as in any index.
"""

from collections.abc import Callable, Container, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.indexing.entries import ColumnEntries, keys_of_bucket
from exdbsql.engine.mvcc.indexing.grouped_entries import GroupedEntries
from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass, Term
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex, IndexFunction
from exdbsql.engine.mvcc.tables.index import OUTSIDE
from exdbsql.schema.memory.lazy_free import LARGE
from exdbsql.schema.model.objects.table import IndexDef
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.values.inet import Inet
from exdbsql.schema.values.spans import Comparison, ConflictSet, Span, span_of_point

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable

_VALUE_BYTES: Final = 144
"""What a value takes in a `ConflictSet`: its tuple, and an entry of a chain."""


class SearchedEntries:
    """Precedes a class of entries among the bases, and keeps their distinct values in a `ConflictSet`."""

    buckets: Mapping[Any, Any]

    def __init__(self, comparison: Comparison, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._values = ConflictSet(comparison)
        self._mutex = new_lock()

    def conflicting(self, value: Any) -> list[tuple[Any, Key]]:
        """Return the (value, key) pairs that conflict with a value."""
        with self._mutex:
            found = self._values.conflicting(value)
        return [(other, key) for other in found for key in keys_of_bucket(self.buckets.get(other))] if found else []

    def first_clash(self, pairs: Iterable[tuple[Any, Key]]) -> tuple[Any, Any] | None:
        """Return the value of one of these entries and that of another entry which conflicts with it, or None."""
        clashes = ((value, other) for value, key in pairs for other, found in self.conflicting(value) if found != key)
        return next(clashes, None)

    def overlapping(self, groups: list[Any] | None, span: Span, most: int) -> list[Key] | None:
        """Return the keys whose spans overlap a span, in some groups or in all. None if there are more than `most`."""
        found: list[Any] = []
        if groups is None:
            with self._mutex:
                groups = self._values.groups(most)
        for group in groups or ():
            with self._mutex:
                found += self._values.overlapping(group, span)
        if groups is None or len(found) > most:
            return None
        return [key for value in found for key in keys_of_bucket(self.buckets.get(value))]

    def containers(self) -> list[Any]:
        """Return the large containers."""
        found: list[Any] = self._ordinary().containers()
        return found + self._values.containers() if len(self.buckets) >= LARGE else found

    def add(self, value: Any, key: Key) -> None:
        """Add a key that has no entry."""
        count = len(self.buckets)
        self._ordinary().add(value, key)
        if len(self.buckets) > count:
            with self._mutex:
                self._values.add(value)

    def remove(self, value: Any, key: Key) -> None:
        """Remove an entry if it exists."""
        self._ordinary().remove(value, key)
        self._forget((value,))

    def add_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `add`, for (value, key) pairs."""
        given = list(pairs)
        new = [value for value in dict(given) if value not in self.buckets]
        self._ordinary().add_many(given)
        for value in new:
            with self._mutex:
                self._values.add(value)

    def remove_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `remove`, for (value, key) pairs."""
        given = list(pairs)
        self._ordinary().remove_many(given)
        self._forget(dict(given))

    def _forget(self, values: Iterable[Any]) -> None:
        for value in values:
            if value not in self.buckets:
                with self._mutex:
                    self._values.discard(value)

    def _ordinary(self) -> Any:
        return super()


class _ColumnEntries(SearchedEntries, ColumnEntries):  # type: ignore[misc]  # both bases declare `buckets`
    pass


class _GroupedEntries(SearchedEntries, GroupedEntries):  # type: ignore[misc]  # both bases declare `buckets`
    pass


class _Point(NamedTuple):
    value: Any

    def span(self) -> Span:
        return span_of_point(self.value)


def _contained(operand: Any) -> Term:
    """The operand of ``@>``. In a range of addresses, a network is one point, although it has a span of its own."""
    return Term(_Point(operand) if isinstance(operand, Inet) else operand)


class ExclusionIndex(ComputedIndex):
    """The index of an EXCLUDE constraint.

    Attributes:
        exclusion: the operators and the timing.
        key: the name and the timing, as SET CONSTRAINTS knows those of a unique key.
        comparison: applies the operators to index values.
        classes: for each key part, the operators of a query that the entries serve. A search holds its operand.
    """

    __slots__ = ("classes", "comparison", "exclusion", "key")

    entry_cost = 10

    def __init__(self, store: StoredTable, definition: IndexDef, compile: Callable[[], IndexFunction]) -> None:
        assert definition.exclusion is not None
        self.exclusion = definition.exclusion
        self.key = definition.as_key()
        self.comparison = Comparison(definition.exclusion.operators)
        self.classes = [
            OperatorClass("", "", "", searches={one: _contained if one == "@>" else Term for one in self._served(at)})
            for at in range(len(definition.columns))
        ]
        super().__init__(store, definition, compile)

    def _served(self, at: int) -> tuple[str, ...]:
        comparison = self.comparison
        return ("=",) if at in comparison.equal else ("&&", "@>") if at == comparison.leading else ()

    def serves(self, parts: Container[int]) -> bool:
        """Whether a search with conditions on these key parts finds all matches. It finds no row with a NULL part."""
        return self.comparison.leading in parts and all(
            at in parts or not may_be_null for at, may_be_null in enumerate(self.order.may_be_null)
        )

    def new_entries(self, *, is_ordered: bool) -> ColumnEntries | GroupedEntries:
        """Return an empty container for entries of this index."""
        if self.width == 1:
            return _ColumnEntries(self.comparison, is_ordered)
        return _GroupedEntries(self.comparison, self.order, self.split, is_ordered)

    def conflicting(self, value: Any) -> Iterable[tuple[Any, Key]]:
        """Return the (value, key) pairs of the newest rows that conflict with a value."""
        return [] if value is OUTSIDE else self.store.conflicting(self, value)

    def rivals(self, value: Any) -> list[Key]:
        """Like `ComputedIndex.rivals`."""
        return [key for _, key in self.conflicting(value)]

    def size(self) -> int:
        """Estimate the bytes of the entries."""
        return super().size() + _VALUE_BYTES * len(self._buckets)

    def conflict(self, left: Any, right: Any) -> bool:
        """Whether rows with these values exclude each other."""
        return left is not OUTSIDE and right is not OUTSIDE and self.comparison.conflict(left, right)
