"""Builds the entries of an index."""

from collections.abc import Callable, Iterable
from typing import Any

from exdbsql.engine.mvcc.base.keys import sorted_values
from exdbsql.engine.mvcc.base.sorted_set import SortedBlocks
from exdbsql.engine.mvcc.base.versions import Chain, Key, Row, row_before
from exdbsql.engine.mvcc.builds.build import Delta, Source
from exdbsql.engine.mvcc.builds.slices import sort_in_steps
from exdbsql.engine.mvcc.indexing.grouped_entries import GroupedEntries
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.entries_build import EntriesBuild
from exdbsql.engine.mvcc.tables.exclusion_index import SearchedEntries
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Gone, Index
from exdbsql.engine.mvcc.tables.inverted_index import note_changed
from exdbsql.schema.errors import Error
from exdbsql.schema.memory.lazy_free import LazyFree
from exdbsql.schema.threads.jobs import step_ranges
from exdbsql.schema.threads.steps import Steps


class IndexBuild(EntriesBuild):
    """The entries of an index in memory, and the former values that older snapshots of a live table need."""

    def __init__(
        self,
        store: MemoryRows,
        index: Index,
        source: Source,
        duplicate: Callable[[Any], Error] | None,
        may_fail: bool,
    ) -> None:
        super().__init__(source, index, duplicate, may_fail=may_fail)
        self._store = store
        self.entries = index.new_entries(is_ordered=False)
        self.gone: Gone = {}
        self._is_only_ordered = index.is_primary and index.width == 1  # the rows are its hash part
        self._noted_version = -1
        self.lazy_free = LazyFree(self.entries, len(source.followed()))

    def hand_over(self, index: Index) -> None:
        """Give the result to an index with the same definition."""
        index.adopt(self.entries, self.lazy_free)
        index._gone = self.gone
        super().hand_over(index)

    def _first_pass(self) -> Steps[None]:
        delta, history = self._listed_rows(), self._history(None)

        def steps() -> Steps[None]:
            if not self._is_only_ordered:
                yield from self._add(delta)
            yield from self._sort(delta.new_keys)
            yield from history

        return steps()

    def _later_pass(self, delta: Delta, changed: list[Key]) -> Steps[None]:
        history = self._history(changed)

        def steps() -> Steps[None]:
            yield from self._remove(delta)
            yield from self._add(delta)
            yield from history

        return steps()

    def _pairs(self, keys: list[Key], rows: list[Row], value_of: Callable[[Row], Any]) -> list[tuple[Any, Key]]:
        values = keys if self._index.is_primary else list(map(value_of, rows))
        pairs = zip(values, keys, strict=True)
        return [pair for pair in pairs if pair[0] is not OUTSIDE] if self._index.is_computed else list(pairs)

    def _add(self, delta: Delta) -> Steps[None]:
        entries = self.entries
        for part in step_ranges(len(delta.new_keys)):
            keys = delta.new_keys[part]
            if self._is_only_ordered and not isinstance(entries, GroupedEntries):
                entries.ordered.add_sorted(sorted_values(keys))
            else:
                value_of = self._index.verify if self._may_fail else self._index.stored_value_of
                self._insert(self._pairs(keys, delta.new_rows[part], value_of))
            yield len(keys)

    def _insert(self, pairs: list[tuple[Any, Key]]) -> None:
        entries, before = self.entries, len(self.entries.buckets)
        entries.add_many(pairs)
        if self._index.unique and len(entries.buckets) - before < len(pairs):
            self._refuse_duplicates(pairs)
        if isinstance(entries, SearchedEntries) and self._duplicate and (clash := entries.first_clash(pairs)):
            self._refuse(clash)

    def _refuse_duplicates(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        for value, _ in pairs:
            if self._duplicate and not self._index.is_null(value) and type(self.entries.buckets.get(value)) is dict:
                self._refuse(value)

    def _remove(self, delta: Delta) -> Steps[None]:
        entries = self.entries
        for part in step_ranges(len(delta.old_keys)):
            keys = delta.old_keys[part]
            if self._is_only_ordered and not isinstance(entries, GroupedEntries):
                entries.ordered.remove_sorted(sorted_values(keys))
            else:
                entries.remove_many(self._pairs(keys, delta.old_rows[part], self._index.value_of))
            yield 0

    def _sort(self, keys: list[Key]) -> Steps[None]:
        entries = self.entries
        if isinstance(entries, GroupedEntries):
            prefixes = list(entries.groups)
            yield from sort_in_steps(prefixes, entries.sorted_prefixes, entries.prefixes.add_sorted)
            for part in step_ranges(len(prefixes) if len(prefixes) < len(entries) else 0):
                for prefix in entries.unsorted_groups(prefixes[part]):
                    append = entries.suffixes.setdefault(prefix, SortedBlocks()).add_sorted
                    yield from sort_in_steps(list(entries.groups[prefix]), entries.sorted_suffixes, append)
                yield 0
        else:
            values = keys if self._is_only_ordered else list(entries.buckets)
            yield from sort_in_steps(values, sorted_values, entries.ordered.add_sorted)
        entries.is_ordered = True
        self.done = self.total

    def _history(self, keys: list[Key] | None) -> Steps[None]:
        """Capture the version chains of these keys, or of all, and return the steps that note their values."""
        store, since = self._store, self._noted_version
        if store.table is not self.source:
            return self._note_former_values([], [], since)
        if store.table.distributed is None:  # otherwise an exchange may have written under a future version
            self._noted_version = store.table.changed_at
        if keys is None:
            return self._note_former_values(list(store._chains), list(store._chains.values()), since)
        return self._note_former_values(keys, list(map(store._chains.get, keys)), since)

    def _note_former_values(self, keys: list[Key], chains: list[Chain | None], since: int) -> Steps[None]:
        for part in step_ranges(len(keys)):
            for key, newest in zip(keys[part], chains[part], strict=True):
                link = newest
                while link is not None and link[0] > since:
                    before = row_before(key, link)
                    if before is not None and (value := self._index.value_of(before)) is not OUTSIDE:
                        lost_at = self.gone.setdefault(value, {})
                        lost_at[key] = max(link[0], lost_at.get(key, 0))
                    link = link[2]
            yield 0


class InvertedBuild(IndexBuild):
    """Builds the postings of an inverted index.

    Postings are always sorted, and older snapshots need only the keys that have changed.
    """

    def _insert(self, pairs: list[tuple[Any, Key]]) -> None:
        self.entries.add_many(pairs)

    def _sort(self, keys: list[Key]) -> Steps[None]:
        self.done = self.total
        yield 0

    def _note_former_values(self, keys: list[Key], chains: list[Chain | None], since: int) -> Steps[None]:
        changed = {key: chain[0] for key, chain in zip(keys, chains, strict=True) if chain and chain[0] > since}
        if changed:
            note_changed(self.gone, changed, max(changed.values()))
        yield 0
