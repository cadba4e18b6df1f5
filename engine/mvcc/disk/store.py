"""The storage interface for a table on disk. Its rows do not count against the memory limit."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from copy import copy
from itertools import islice
from typing import Any

from exdbsql.engine.mvcc.base.batches import FIRST_BATCH
from exdbsql.engine.mvcc.base.row_sizes import ROW_BYTES, chains_bytes
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import Build, Source
from exdbsql.engine.mvcc.builds.journal import Journal
from exdbsql.engine.mvcc.builds.table_build import Conversion
from exdbsql.engine.mvcc.disk import estimates, generations, index_reads, successors
from exdbsql.engine.mvcc.disk.builds import DiskIndexBuild, DiskTableBuild
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.generations import BulkKeys, Generation
from exdbsql.engine.mvcc.disk.ranges import stretches
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.encoding.conflicts import among, candidates
from exdbsql.engine.mvcc.encoding.entry_keys import END, entry_keys
from exdbsql.engine.mvcc.encoding.layouts import Columns
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import NEWEST, Inheritance, Select
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error, InternalError
from exdbsql.schema.memory.allocator import release_when_quiet
from exdbsql.schema.memory.lazy_free import Footprint


class DiskStore(DiskRows):
    """Adds scans, index reads, bulk changes and schema changes to the rows."""

    def beside(self, table: StoredTable) -> DiskStore:
        return DiskStore(table, self.disk)

    # Reads

    lookup = index_reads.lookup
    may_contain = index_reads.may_contain
    seek = index_reads.seek
    read_range = index_reads.read_range
    read_columns = index_reads.read_columns
    search = index_reads.search
    estimate_value = estimates.estimate_value
    estimate_range = estimates.estimate_range
    distinct = estimates.distinct
    sample = estimates.sample
    stored_bytes = estimates.stored_bytes
    read_short = index_reads.read_short
    read_group = index_reads.read_group
    seek_short = index_reads.seek_short
    count_short = index_reads.count_short

    def scan(
        self, snapshot: int, select: Select, with_keys: bool, key_of: Callable[[Any], Key], columns: Columns = None
    ) -> Iterator[list[Any]]:
        columns = frozenset(range(len(self.table.definition.columns))) if columns is None else columns
        found = stretches(
            self._contents.at(snapshot), None, snapshot, (b"", END), FIRST_BATCH, False, columns, with_keys
        )
        return (select(zip(one.keys, one.rows, strict=True) if with_keys else one.rows) for one in found)

    def export(self, snapshot: int, size: int) -> Iterator[tuple[list[Key], list[Row]]]:
        for _, keys, rows, _ in stretches(self._contents.at(snapshot), None, snapshot, (b"", END), size):
            for at in range(0, len(keys), size):
                yield keys[at : at + size], rows[at : at + size]

    def conflicting(self, index: ExclusionIndex, value: Any) -> Iterable[tuple[Any, Key]]:
        contents = self._contents
        rest = candidates(contents.space_of(index), index, value)
        while stored_keys := list(islice(rest, contents.batch_rows)):
            stored = filter(None, contents.items(stored_keys))
            yield from among((one for one in stored if not contents.versions.has_changed(one[0], NEWEST)), index, value)
        yield from among(contents.unindexed_rows(), index, value)

    def has_bulk_change_after(self, snapshot: int) -> bool:
        return generations.has_bulk_change_after(self._contents, snapshot)

    def is_frozen_at(self, snapshot: int) -> bool:
        return snapshot < self._contents.begin

    def items_between(self, low: Key | None, high: Key | None) -> Iterator[tuple[Key, Row]]:
        contents = self._contents
        bounds = b"" if low is None else contents.encode(low), END if high is None else contents.encode(high)
        for one in stretches(contents, None, NEWEST, bounds, FIRST_BATCH):
            yield from zip(one.keys, one.rows, strict=True)

    def highest_keys(self) -> Iterable[Key]:
        """Integers follow tuples in the stored order."""
        return self._contents.layouts.decode_many(self._contents.rows.read(reverse=True, count=1)[1])[0]

    def batch_rows(self) -> int:
        return self._contents.batch_rows

    def drop_caches(self) -> None:
        self._contents.cache.clear()

    def footprint(self) -> Footprint:
        return {self._lazy_free: self._contents.row_bytes}

    # Commits

    def followed(self) -> Any:
        return self._contents

    def new_journal(self) -> Journal:
        """The journal has missed a bulk change if its `rows` are no longer the store's contents."""
        return self.table._journals.new(self.followed())

    def keep_versions(self, count: int) -> bool:
        self.disk.replaced_bytes += count * ROW_BYTES  # New keys and large commits count too.
        rewrites = self._contents.versions.rewrites
        return len(rewrites) >= rewrites.due_at

    def thin(self, is_read: Callable[[int, int], bool]) -> None:
        self._contents.versions.thin(is_read)

    def old_bytes(self) -> int:
        generations = [self._contents, *(one.contents for one in self._contents.past)]
        return sum(chains_bytes(one.versions.chains, one._size_of) for one in generations)

    def prune(self, floor: int | None, is_urgent: bool = False) -> bool:
        contents = self._contents
        if contents.has_past:
            contents.past = [one for one in contents.past if floor is not None and one.end > floor]
            contents.changes = [one for one in contents.changes if floor is not None and one.latest > floor]
            self._forget_predecessors(NEWEST if floor is None else floor)
        self.table.identity.prune_moves(floor)
        if self._moved_at is not None and (floor is None or floor > self._moved_at):
            self._release_memory()
        return (
            contents.versions.prune(floor)
            and not (contents.has_past or self.table.identity.moves)
            and self._moved_at is None
        )

    def _release_memory(self) -> None:
        """Drop the index entries that reads from before the move may have used."""
        self.table.drop_index_entries()
        self.table.sharing.clear()
        self._moved_at = None
        release_when_quiet()

    # New definitions

    follow = successors.follow
    serves = successors.serves

    def build_rows(self, source: Source, conversion: Conversion) -> Build:
        return DiskTableBuild(self, source, conversion)

    def build_index(
        self, index: Index, source: Source, duplicate: Callable[[Any], Error] | None, may_fail: bool
    ) -> Build:
        return DiskIndexBuild(self, index, source, duplicate, may_fail)

    def inherit(self, old: DiskRows, without: Collection[Key]) -> Inheritance:
        return successors.DiskTakeover(self, old, without)

    # Bulk changes

    def load(self, rows: Mapping[Key, Row]) -> None:
        rest = iter(rows.items())
        while batch := dict(islice(rest, self._contents.batch_rows)):
            self._contents.fill(batch, self.table.secondary_indexes())

    def rebuild_index(self, index: Index) -> None:
        self._contents.spaces.pop(index, None)
        self._contents.space_of(index)

    def end_generation(self) -> None:
        """Leave the row versions to the snapshots before the last commit. No row changes."""
        ended = self._contents

        def switch() -> None:
            contents = ended.fork() if self._contents is ended else self._contents
            contents.journal_epoch = ended.journal_epoch
            self._begin_generation(self.table.changed_at, contents, ())
            self.table._journals.redirect(ended, contents)

        try:
            switch()
        finally:  # An interrupt must not leave the table frozen.
            switch()
        self._contents.statistics.update(ended.statistics)
        ended.cache.move_to(self._contents.cache)

    def _begin_generation(self, version: int, contents: Contents, keys: Collection[Key] | None = None) -> None:
        """`keys` are those that `version` changes without row versions, or None if they are unknown."""
        self.table.changed_at, ended = version, self._contents
        if contents is not ended:
            # The copy has no past of its own, so that pruning frees each generation.
            frozen = copy(ended)
            frozen.past, frozen.changes = [], []
            contents.past, contents.begin = [*ended.past, Generation(version, frozen, keys is None)], version
            contents.changes = [*ended.changes, BulkKeys(version, keys)] if keys else ended.changes
        self._adopt_contents(contents)

    def check(self) -> None:
        rows = self.rows_at()
        if self.count() != sum(1 for _ in rows):
            raise InternalError(f"the row count of table {self.table.name} differs from the rows")
        encode = self._contents.encode
        for index in self.table.indexes.values():
            expected = {one for key, row in rows.items() for one in entry_keys(index, encode(key), row, index.value_of)}
            if expected != {one for entries, _ in self._contents.space_of(index).batches() for one in entries}:
                raise InternalError(f"index {index.name} of table {self.table.name} differs from the rows")


def disk_store(table: StoredTable) -> DiskStore:
    """Return the store of a table that is on disk and cannot move."""
    assert isinstance(table.storage, DiskStore)
    return table.storage
