"""The storage interface for a table in memory, and its commits. :mod:`.rows` describes the data."""

from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import compress, filterfalse, islice, repeat
from operator import is_not, not_
from sys import getsizeof
from typing import Any, Final

from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.engine.mvcc.base.batches import CACHED_ROWS
from exdbsql.engine.mvcc.base.row_sizes import ROW_BYTES, chains_bytes
from exdbsql.engine.mvcc.base.versions import (
    ROWS,
    Chain,
    Key,
    Preimage,
    Row,
    longer,
    old_rows,
    row_before,
    trimmed,
)
from exdbsql.engine.mvcc.builds.build import Build, Source
from exdbsql.engine.mvcc.builds.journal import Journal
from exdbsql.engine.mvcc.builds.table_build import Conversion, TableBuild
from exdbsql.engine.mvcc.memory import estimates, history, index_reads, scan_cache, short_scan, table_scans
from exdbsql.engine.mvcc.memory.apply_code import compile_and_apply
from exdbsql.engine.mvcc.memory.converting_rows import ConvertingRows
from exdbsql.engine.mvcc.memory.index_build import IndexBuild, InvertedBuild
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.memory.scan_cache import forget
from exdbsql.engine.mvcc.memory.takeover import Takeover
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index, Moves
from exdbsql.engine.mvcc.tables.storage import NEWEST, Inheritance
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error, InternalError
from exdbsql.schema.memory.allocator import release_when_quiet
from exdbsql.schema.memory.gc_untracking import MANY, untrack, untrack_each
from exdbsql.schema.memory.lazy_free import LARGE, Footprint, free_lazily

_SAMPLED_ROWS: Final = 8
_GONE_STEP: Final = 1000
"""`thin` examines the removed index entries after it has thinned so many more chains than the indexes last kept entries.

The examination reads all those entries, so this keeps its cost per thinned chain constant.
"""


class MemoryStore(MemoryRows):
    """Adds index reads, commits and schema changes to the rows."""

    def beside(self, table: StoredTable) -> MemoryStore:
        return MemoryStore(table)

    def attach(self) -> None:
        self.table.newest, self.table.apply = self._rows.get, compile_and_apply
        for index in self.table.secondary_indexes():
            index.bucket_of = index._buckets.get
            self._has_gone = self._has_gone or bool(index._gone or index._gone_in_bulk)

    # Reads. `Storage` and `Shortcuts` describe them.

    scan = table_scans.scan
    export = table_scans.export
    lookup = index_reads.lookup
    seek = index_reads.seek
    read_range = index_reads.read_range
    search = index_reads.search
    estimate_value = estimates.estimate_value
    estimate_range = estimates.estimate_range
    distinct = estimates.distinct
    sample = estimates.sample
    scan_short = short_scan.scan_short
    first_keys = short_scan.first_keys
    read_short = short_scan.read_short
    read_group = short_scan.read_group
    seek_short = short_scan.seek_short
    count_short = short_scan.count_short
    list_keys = short_scan.list_keys
    cached_columns = scan_cache.columns
    cached_integers = scan_cache.integers
    cached = scan_cache.derived

    def conflicting(self, index: ExclusionIndex, value: Any) -> Iterable[tuple[Any, Key]]:
        entries: Any = index._entries
        found: list[tuple[Any, Key]] = entries.conflicting(value)
        return found

    def may_contain(self, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> bool:
        newest = self._rows if index.is_primary else index._buckets
        if newest and not newest.keys().isdisjoint(values):
            return True
        return self.table.changed_at > snapshot and not all(
            gone.keys().isdisjoint(values) for gone in self._former_values(index, snapshot)
        )

    def has_cached_rows(self) -> bool:
        return (scans := self._scans) is not None and scans.version == self.table.changed_at and ROWS in scans.lists

    def cache_size(self) -> int:
        return 0 if (scans := self._scans) is None else scans.size()

    def drop_caches(self) -> None:
        self._scans = None

    def note_unordered_changes(self) -> None:
        forget(self, self.table.changed_at)

    def footprint(self) -> Footprint:
        """Without a memory limit, a few rows stand for all."""
        count, size = len(self._rows), self.table.size
        if count and not size:
            sample = list(islice(self._rows.values(), _SAMPLED_ROWS))
            size = sum(ROW_BYTES + sum(map(getsizeof, row)) for row in sample) * count // len(sample)
        indexes = filter(None, (self.table.primary, *self.table.indexes.values()))
        return {index.lazy_free: index.size() for index in indexes} | {self._lazy_free: size}

    # Commits, under the commit lock

    def load(self, rows: Mapping[Key, Row]) -> None:
        self._adopt_rows(rows if isinstance(rows, dict) else dict(rows), self.table.size_of_rows(rows.values()))

    def apply_again(self, version: int, writes: Mapping[Key, Row | None]) -> None:
        """Finish an `apply` that was interrupted at an unknown point: what it did is recognised by its links."""
        forget(self, version)
        self.table.newest = self._rows.get  # A staged batch may have replaced the dict.
        if isinstance(self._rows, ConvertingRows):
            self._rows.start_over()
        self._recent = ()
        self._has_gone = True
        self.table._journals.note(writes)
        for key, row in writes.items():
            chain = self._chains.get(key)
            if chain is None or chain[0] != version:
                chain = self._chains[key] = longer(chain, version, self._rows.get(key))
            if row is None:
                self._rows.pop(key, None)
            else:
                self._rows[key] = row
        self.table.size = self.table.size_of_rows(self._rows.values())
        if self.table.primary is not None:
            self.table.primary.rebuild(self._rows)
        for index in self.table.secondary_indexes():
            for key in writes:
                before = row_before(key, self._chains[key])
                if before is not None:
                    index.note_gone(index.value_of(before), key, version)
            index.rebuild(self._rows)

    def rebuild_index(self, index: Index) -> None:
        index.rebuild(self._rows)

    def apply_many(self, version: int, writes: Mapping[Key, Any], changes_indexes: Callable[..., bool]) -> int:
        """Apply the deletions, updates and inserts among `writes` as one batch each."""
        rows = self._rows
        self._has_gone = True
        growth = 0
        if not all(writes.values()):  # a deletion, or a row without columns
            deleted = self._delete_many(version, [key for key, row in writes.items() if row is None])
            writes = {key: row for key, row in writes.items() if row is not None} if len(deleted) < len(writes) else {}
            self.table.counts.deleted += len(deleted)
            growth -= self.table.size_of_rows(deleted)
            if len(deleted) > len(rows) + len(writes):
                self.table.sharing.clear()
        if not any(index.known for index in self.table.costly_indexes):  # These know a row by its identity.
            writes = self.table.sharing.writes(writes, next(iter(writes), None) in rows)
        if len(writes) < MANY:
            untrack_each(writes.values())
        inserted = writes
        if rows and not rows.keys().isdisjoint(writes):
            growth -= self.table.size_of_rows(map(rows.__getitem__, filter(rows.__contains__, writes)))
            inserted = self._replace_many(version, writes, changes_indexes)
        self.table.counts.note(len(writes), 0, len(inserted))
        if inserted:
            self._lengthen_chains(version, inserted, None)
            for index in self.table._all_indexes():
                index.add_many(inserted)
            rows.update(inserted)
            if type(rows) is dict:
                untrack(rows)  # `update` tracks an empty dict again
        growth += self.table.size_of_rows(writes.values())
        self.table.size += growth
        self.note_growth()
        if len(writes) >= LARGE:
            release_when_quiet()
        return growth

    @advisory("adapt a table to its size")
    def note_growth(self) -> None:
        """Adapt the pools to the table's size. Some commits call it."""
        self.table.sharing.note_size(len(self._rows))

    def _delete_many(self, version: int, all_keys: list[Key]) -> list[Row]:
        """Delete the rows that exist, and return them."""
        rows = self._rows
        deleted: list[Key] = []
        all_former: list[Row] = []
        for at in range(0, len(all_keys), CACHED_ROWS):
            keys = all_keys[at : at + CACHED_ROWS]
            former = self.get_many(keys)
            preimage = dict(compress(zip(keys, former, strict=True), map(is_not, former, repeat(None))))
            self._lengthen_chains(version, preimage, preimage)
            all_former.extend(map(rows.pop, preimage))
            deleted.extend(preimage)
        for index in self.table._all_indexes():
            index.remove_many(deleted, all_former, version)
        return all_former

    def _replace_many(
        self, version: int, writes: Mapping[Key, Any], changes_indexes: Callable[..., bool]
    ) -> dict[Key, Any]:
        """Replace the rows that exist, and return the other writes."""
        rows, indexes = self._rows, self.table.secondary_indexes()
        moves: list[Moves] = [([], [], []) for _ in indexes]
        inserted: dict[Key, Any] = {}
        all_keys, all_rows = iter(writes), iter(writes.values())
        while keys := list(islice(all_keys, CACHED_ROWS)):
            new = list(islice(all_rows, CACHED_ROWS))
            former = self.get_many(keys)
            if not all(former):
                exists = [row is not None for row in former]
                inserted.update(compress(zip(keys, new, strict=True), map(not_, exists)))
                keys, new, former = (
                    list(compress(keys, exists)),
                    list(compress(new, exists)),
                    list(compress(former, exists)),
                )
            preimage = dict(zip(keys, former, strict=True))
            self._lengthen_chains(version, preimage, preimage)
            if changes_indexes(former, new):
                for index, found in zip(indexes, moves, strict=True):
                    index.find_moves(keys, former, new, found)
            rows.update(zip(keys, new, strict=True))
        for index, found in zip(indexes, moves, strict=True):
            index.move_many(found, version)
        return inserted

    def _lengthen_chains(self, version: int, keys: Mapping[Key, object], preimage: Preimage) -> None:
        """Store a preimage of many keys. Those that share a chain, or have none, go on to share one."""
        chains, linked = self._chains, dict.fromkeys(keys, longer(None, version, preimage))
        if not chains:
            self._chains = linked
            return
        smaller, larger = (chains, linked) if len(chains) < len(linked) else (linked, chains)
        chained = list(filter(larger.__contains__, smaller))
        if type(preimage) is dict and len(preimage) // 2 <= len(chained) < len(keys):
            # Thinning will drop the rows of the chained keys. The links of the other keys must not keep them alive.
            first = {key: preimage[key] for key in filterfalse(chains.__contains__, preimage)}
            linked = dict.fromkeys(keys, longer(None, version, first))
        former = list(map(chains.__getitem__, chained))
        distinct = dict(zip(map(id, former), former, strict=True))
        links = {identity: longer(chain, version, preimage) for identity, chain in distinct.items()}
        linked.update(zip(chained, map(links.__getitem__, map(id, former)), strict=True))
        self._rewrites += chained
        chains.update(linked)

    # New definitions

    serves = history.serves

    def build_rows(self, source: Source, conversion: Conversion) -> Build:
        return TableBuild(source, conversion, self.table.size_of)

    def build_index(
        self, index: Index, source: Source, duplicate: Callable[[Any], Error] | None, may_fail: bool
    ) -> IndexBuild:
        return (InvertedBuild if index.is_inverted else IndexBuild)(self, index, source, duplicate, may_fail)

    def followed(self) -> Any:
        return self._rows

    def new_journal(self) -> Journal:
        self.table.apply = compile_and_apply
        return self.table._journals.new(self._rows)

    def inherit(self, old: MemoryStore, without: Collection[Key]) -> Inheritance:
        return Takeover(self, old, without)

    @property
    def is_converting(self) -> bool:
        return type(self._rows) is not dict

    def convert_some(self, least: int = 0) -> int:
        """A build follows the present rows through its journal, so the conversion waits for it."""
        before, rows = self.table.size, self._rows
        if isinstance(rows, ConvertingRows) and not self.table._journals and (copy := rows.step(least)) is not None:
            self._adopt_rows(copy.rows, copy.size, copy.lazy_free)
            forget(self, self.table.changed_at)  # The cached rows are copies.
        return self.table.size - before

    def follow(self, old: MemoryStore) -> None:
        self._predecessor, self._has_gone = old, True

    # Pruning, under the commit lock

    def prune(self, floor: int | None, is_urgent: bool = False) -> bool:
        """A sweep visits all chains, so it waits until enough commits and calls have added to `_credit`."""
        if floor is not None and floor < self.table.changed_at:
            self._credit += 8
            is_futile = self._spent and floor < self._spent[0][0]  # Nearly all chains would stay.
            if not is_futile and floor > self._swept_floor and (is_urgent or self._credit >= len(self._chains)):
                self._sweep(floor)
            return False
        chains, self._chains = self._chains, {}
        self.table.identity.prune_moves(floor)
        self._credit = 0
        if self._rewrites:
            self._rewrites.restart()
        if self._has_gone:
            if len(chains) >= LARGE:
                free_lazily(chains, *(index._gone for index in self.table.indexes.values()))
            for index in self.table.secondary_indexes() if self.table.retired else self.table.indexes.values():
                if index._gone or index._gone_in_bulk:
                    index._gone, index._gone_in_bulk = {}, ()
            self._has_gone, self._predecessor, self._spent = False, None, []
        return True

    def _sweep(self, floor: int) -> None:
        kept: dict[Key, Chain] = {}  # index scans rely on `_chains` never shrinking while a snapshot is open
        for key, chain in self._chains.items():
            if chain[0] > floor and (shorter := trimmed(chain, floor)) is not None:
                kept[key] = shorter if shorter[3] < chain[3] else chain
        self._chains = kept
        self._rewrites.restart(key for key, chain in kept.items() if chain[2])
        self.table.identity.prune_moves(floor)
        for index in self.table.secondary_indexes():
            index.forget_gone(floor)
        self._forget_predecessors(floor)
        self._spent = [one for one in self._spent if one[0] > floor]
        self._swept_floor = floor
        self._credit = 0

    def keep_versions(self, count: int) -> bool:
        self._credit += count
        return len(self._rewrites) >= self._rewrites.due_at

    def thin(self, is_read: Callable[[int, int], bool]) -> None:
        """Drop the row versions that no open snapshot reads, and from time to time their entries in plain indexes.

        Computed and inverted indexes keep such entries, because finding them would evaluate expressions.
        """
        self._gone_credit -= self._rewrites.thin(self._chains, is_read)
        # An entry of `_spent` keeps the rows that its commit has replaced. The chains keep those that a reader needs.
        begins = [-1, *(version for version, _ in self._spent)]
        self._spent = [one for begin, one in zip(begins, self._spent, strict=False) if is_read(begin, one[0])]
        if self._gone_credit < -_GONE_STEP:
            plain = [one for one in self.table.secondary_indexes() if not (one.is_computed or one.is_inverted)]
            self._gone_credit = sum(one.keep_gone(lambda key: old_rows(key, self._chains.get(key))) for one in plain)

    def old_bytes(self) -> int:
        gone = sum(index.gone_bytes() for index in self.table.secondary_indexes())
        return chains_bytes(self._chains, self.table.size_of) + gone

    def check(self) -> None:
        if not self.is_converting and self.table.size != self.table.size_of_rows(self._rows.values()):
            raise InternalError(f"the size of table {self.table.name} differs from the rows")
        for index in filter(None, (*self.table.indexes.values(), self.table.primary)):
            index.check(self._rows)
