"""In-memory table storage: a dict of the newest committed rows, and version chains for older snapshots.

A commit holds the commit lock and takes these steps in order:

1. Set `changed_at` of the table to the new version.
2. Store a key's preimage in `_chains`, then change its row.
3. Store a lost index value in `_gone`, then change the index. This may come before the change of the row.
4. After the last table, publish the version to new snapshots.

Readers hold no lock and use the reverse order. They read `_rows` or an index in one atomic call
(:mod:`exdbsql.engine.mvcc.atomic`), then read `changed_at`. If it is not above the snapshot, the result is valid.
Otherwise `_chains` has every preimage they need. A visibility check thus costs one comparison per call.

A snapshot may open at any time, so chains are always stored. They are dropped after the commit if no snapshot needs
them.
"""

import hashlib
import weakref
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from itertools import compress, islice, repeat
from operator import is_not, itemgetter, not_
from sys import getsizeof
from typing import Any, ClassVar, Final

from exdbsql.engine.mvcc import (
    estimates,
    fixed_point,
    history,
    index_reads,
    inverted_scan,
    scan_cache,
    short_scan,
    table_scans,
)
from exdbsql.engine.mvcc.advisory_work import advisory, size_estimator
from exdbsql.engine.mvcc.apply_code import compile_and_apply
from exdbsql.engine.mvcc.atomic import copy_of
from exdbsql.engine.mvcc.batches import CACHED_ROWS, LARGEST_BATCH
from exdbsql.engine.mvcc.builds.build import Build, Source
from exdbsql.engine.mvcc.builds.index_build import IndexBuild
from exdbsql.engine.mvcc.builds.inverted_build import InvertedBuild
from exdbsql.engine.mvcc.builds.table_build import Conversion, TableBuild
from exdbsql.engine.mvcc.computed_index import ComputedIndex, make_unique_index
from exdbsql.engine.mvcc.converting_rows import ConvertingRows, as_dict
from exdbsql.engine.mvcc.disposal import LARGE, Disposal, Footprint
from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.gc_tuning import MANY, untrack_each
from exdbsql.engine.mvcc.generated_code import indented
from exdbsql.engine.mvcc.growth import LARGE_KEYS, Staggering
from exdbsql.engine.mvcc.index import Index, Moves, PrimaryIndex
from exdbsql.engine.mvcc.journal import Journal, Journals
from exdbsql.engine.mvcc.memory import ROW_BYTES, row_size_function, rows_size_function
from exdbsql.engine.mvcc.recent_commits import RecentCommits, keys_since
from exdbsql.engine.mvcc.reservations import Reservations
from exdbsql.engine.mvcc.row_counts import RowCounts
from exdbsql.engine.mvcc.scan_cache import ScanCache, forget
from exdbsql.engine.mvcc.scan_replay import ChangedRow
from exdbsql.engine.mvcc.sharing import Sharing
from exdbsql.engine.mvcc.shortcuts import Shortcuts
from exdbsql.engine.mvcc.storage import NEWEST, Inheritance, Storage, Writes
from exdbsql.engine.mvcc.takeover import Takeover
from exdbsql.engine.mvcc.version_vectors import Dots
from exdbsql.engine.mvcc.versions import (
    ROWS,
    THIN_AT_DEPTH,
    Chain,
    Key,
    Preimage,
    Row,
    longer,
    row_at,
    row_before,
    thinned,
    trimmed,
    wants_thinning,
)
from exdbsql.schema.base.allocator import release_when_quiet
from exdbsql.schema.errors import Error, InternalError, ProtocolError
from exdbsql.schema.model.domains import expanded
from exdbsql.schema.model.table import Table, TableKind, UniqueKey
from exdbsql.schema.types.nested_types import structure_to_wire
from exdbsql.schema.types.sql_types import SqlType

_LINK_DEPTH: Final = 1
_SAMPLED_ROWS: Final = 8
_FEW_KEYS: Final = 16


class TableStore(Shortcuts, Storage):
    """One table and its store in memory. Only this package uses the attributes that begin with an underscore.

    Attributes:
        definition: the table of the dictionary.
        kind: how its rows reach other nodes.
        _rows: newest committed rows by key. Read it with atomic calls only. After ALTER TABLE, another mapping stands
            for the dict for a while (:mod:`exdbsql.engine.mvcc.converting_rows`).
        _predecessor: the store that had the rows before they were all removed (:mod:`exdbsql.engine.mvcc.history`).
        _contents: its data on disk, or None (:mod:`exdbsql.engine.mvcc.disk`).
        _moved_at: the version of a move between memory and disk, until its old place is freed.
        inheritance: the result of `inherit`, until the schema change is installed.
        _scans: lists that scans have made (:mod:`exdbsql.engine.mvcc.scan_cache`), or None.
        _scan_changes: what commits have changed since, all of it after the version `_changes_from`.
        _chains: what older snapshots need, by key (:mod:`exdbsql.engine.mvcc.versions`).
        _recent: see :mod:`exdbsql.engine.mvcc.recent_commits`.
        _has_gone: whether a commit may have added to `_gone` of an index since the last pruning.
        key_of: reads the key from a row; None if the key is a hidden row id.
        primary: the primary key as an index; None if there is none.
        indexes: the other indexes by name, those of unique constraints among them.
        unique_indexes: those that claim uniqueness, the primary key not among them.
        exclusions: those of EXCLUDE constraints.
        deferrable_keys: those of its unique keys and EXCLUDE constraints whose check may wait until the commit.
        checked_indexes: those that a row may be refused by: the unique ones, and those with expressions, which may
            fail.
        functional_indexes, costly_indexes: see :mod:`exdbsql.engine.mvcc.computed_index`.
        retired: dropped indexes that a plan may still use.
        dropped: whether the table is gone.
        rebuilt_at: version at which it took the place of a table of other definitions; 0 for never. It has nothing for
            older snapshots.
        successor: for a node-local table of a cluster, the store that has replaced it and the conversion of a row.
        renamed_at: version at which it got its name; 0 if that is its first.
        row_functions: a definition and its row functions, compiled on first use (:mod:`exdbsql.engine.txn.row_rules`).
        size_of: estimated bytes of a row; None without a memory limit.
        size_of_rows: their sum over some rows; 0 without a memory limit.
        size: their sum over `_rows`.
        sharing: the pools of repeated values (:mod:`exdbsql.engine.mvcc.sharing`).
        _journals: record the changes for builds (:mod:`exdbsql.engine.mvcc.journal`).
        reserved: what prepared commits have reserved.
        touched: replicated tables: (log position, origin node) of each key's last change, within certification history.
        moves: the recent commits that have changed primary keys, each with its version and the new key of each old one.
        _deep: keys whose chains want thinning.
        distributed: DISTRIBUTED tables: dots and vector (:mod:`exdbsql.engine.replication.distributed`); else None.
    """

    __slots__ = (
        "__weakref__",
        "_chains",
        "_changes_from",
        "_contents",
        "_credit",
        "_deep",
        "_disposal",
        "_has_gone",
        "_journals",
        "_moved_at",
        "_predecessor",
        "_recent",
        "_rows",
        "_scan_changes",
        "_scans",
        "_staggering",
        "_swept_floor",
        "apply",
        "changed_at",
        "checked_indexes",
        "costly_indexes",
        "counts",
        "deferrable_keys",
        "definition",
        "distributed",
        "dropped",
        "exclusions",
        "functional_indexes",
        "indexes",
        "inheritance",
        "key_of",
        "kind",
        "moves",
        "name",
        "newest",
        "primary",
        "rebuilt_at",
        "renamed_at",
        "reserved",
        "retired",
        "row_functions",
        "shape",
        "sharing",
        "size",
        "size_of",
        "size_of_rows",
        "successor",
        "touched",
        "unique_indexes",
    )

    is_on_disk: ClassVar[bool] = False

    def __init__(self, definition: Table, version: int, *, sized: bool = False) -> None:
        self.definition = definition
        self.name = definition.name
        self.kind = definition.kind
        self._rows: dict[Key, Row] = {}
        self.newest: Callable[[Key], Row | None] = self._rows.get
        self._disposal = Disposal(self._rows)
        self._staggering: Staggering | None = None
        self.size = 0
        self._journals = Journals()
        self._scans: ScanCache | None = None
        self._scan_changes: list[ChangedRow] = []
        self._changes_from = version
        self._chains: dict[Key, Chain] = {}
        self._recent: RecentCommits = ()
        self.changed_at = version
        self.apply: Callable[[Any, int, Writes], int] = compile_and_apply
        self.counts = RowCounts()
        self._credit = 0
        self._has_gone = False
        self._contents: Any = None
        self._moved_at: int | None = None
        self._swept_floor = -1
        self._predecessor: TableStore | None = None
        self.inheritance: Inheritance | None = None
        self.dropped = False
        self.successor: tuple[TableStore, Callable[[Row], Row] | None] | None = None
        self.rebuilt_at = self.renamed_at = 0
        self._deep: list[Key] = []
        self.row_functions: Any = None
        self.retired: list[weakref.ref[Index]] = []
        self.moves: list[tuple[int, dict[Key, Key | None]]] = []
        self.touched: dict[Key, tuple[int, int]] = {}
        self.reserved = Reservations()
        self.exclusions: tuple[ExclusionIndex, ...] = ()
        self.deferrable_keys = self.find_deferrable_keys()
        self.distributed = Dots() if definition.kind is TableKind.DISTRIBUTED else None
        self.size_of = size_estimator(row_size_function, definition) if sized else None
        self.size_of_rows = size_estimator(rows_size_function, definition) if sized else lambda rows: 0
        self.shape = shape_of(definition)
        self.sharing = Sharing(definition)
        self.key_of: Callable[[Row], Key] | None = None
        self.primary: PrimaryIndex | None = None
        if definition.primary_key is not None:
            self.primary = PrimaryIndex(self, definition.primary_key)
            self.key_of = self.primary.value_of
        self.indexes: dict[str, Index] = {key.name: make_unique_index(self, key) for key in definition.uniques}
        self.unique_indexes: tuple[Index, ...] = tuple(self.indexes.values())
        self.checked_indexes = self.unique_indexes
        self.functional_indexes = tuple(one for one in self.unique_indexes if isinstance(one, ComputedIndex))
        self.costly_indexes: tuple[ComputedIndex, ...] = ()

    def __repr__(self) -> str:
        return f"<table {self.name} ({self.kind.value}), {self.count()} rows, changed at {self.changed_at}>"

    @property
    def is_committed(self) -> bool:
        """False for a table that uncommitted DDL has made."""
        return self.changed_at > 0

    # Reads. `Storage` and `Shortcuts` describe them.

    scan = table_scans.scan
    export = table_scans.export
    lookup = index_reads.lookup
    seek = index_reads.seek
    read_range = index_reads.read_range
    search = inverted_scan.search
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
    cached_integers = fixed_point.integers
    cached = scan_cache.derived

    def get(self, key: Key, snapshot: int) -> Row | None:
        row = self._rows.get(key)
        return row_at(key, self._chains.get(key), row, snapshot) if key in self._chains else row

    def get_many(self, keys: Collection[Key], snapshot: int = NEWEST) -> list[Any]:
        get = self._rows.get
        try:  # one `itemgetter` call lets the processor overlap the cache misses
            rows = [*(itemgetter(*keys)(self._rows) if _FEW_KEYS < len(keys) <= LARGEST_BATCH else map(get, keys))]
        except KeyError:
            rows = [*map(get, keys)]
        if self.changed_at <= snapshot or self._chains.keys().isdisjoint(keys):
            return rows
        return list(map(row_at, keys, map(self._chains.get, keys), rows, repeat(snapshot)))

    def rows_at(self, snapshot: int = NEWEST, writes: Writes | None = None) -> Mapping[Key, Row]:
        rows = copy_of(self._rows) if isinstance(self._rows, dict) else as_dict(self._rows)
        changed = self.changed_keys(snapshot)
        for changes in (zip(changed, self.get_many(changed, snapshot), strict=True), (writes or {}).items()):
            for key, row in changes:
                if row is None:
                    rows.pop(key, None)
                else:
                    rows[key] = row
        return rows

    def changed_since(self, key: Key, snapshot: int) -> bool:
        chain = self._chains.get(key)
        return chain is not None and chain[0] > snapshot

    def changed_keys(self, snapshot: int, among: Collection[Key] | None = None) -> list[Key]:
        if self.changed_at <= snapshot:
            return []
        chains = self._chains
        if (
            isinstance(among, dict)
            and len(chains) < len(among)
            and among.keys().isdisjoint(self.changed_keys(snapshot))
        ):
            return []  # a long transaction asks for all its writes in each statement
        among = keys_since(self, snapshot) if among is None else among
        keys = list(chains) if among is None else filter(chains.__contains__, among)
        return [key for key in keys if chains[key][0] > snapshot]

    def conflicting(self, index: ExclusionIndex, value: Any) -> Iterable[tuple[Any, Key]]:
        entries: Any = index._entries
        found: list[tuple[Any, Key]] = entries.conflicting(value)
        return found

    def may_contain(self, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> bool:
        newest = self._rows if index.is_primary else index._buckets
        if newest and not newest.keys().isdisjoint(values):
            return True
        return self.changed_at > snapshot and not index._former_values().keys().isdisjoint(values)

    def count(self) -> int:
        return len(self._rows)

    def count_at(self, snapshot: int) -> int | None:
        count = self.count()
        return count if self.changed_at <= snapshot else None

    def version_count(self) -> int:
        return len(self._chains)

    def taken_code(self, index: str, value: str, key: str) -> str:
        return f"{index}.bucket_of({value}, {key}) != {key}"

    def lookup_code(self, index: str, value: str, several: list[str]) -> list[str]:
        return [
            f"key = {index}.bucket_of({value})",
            "if type(key) is dict:",
            "    keys = [*key]",
            *indented(several),
        ]

    def has_cached_rows(self) -> bool:
        return (scans := self._scans) is not None and scans.version == self.changed_at and ROWS in scans.lists

    def cache_size(self) -> int:
        return 0 if (scans := self._scans) is None else scans.size()

    def drop_caches(self) -> None:
        self._scans = None

    # Commits, under the commit lock

    def secondary_indexes(self) -> tuple[Index, ...]:
        """The indexes besides the primary key that commits have to keep up."""
        indexes: tuple[Index, ...] = tuple(self.indexes.values()) if self.indexes else ()
        return indexes + self.retired_indexes() if self.retired else indexes

    def retired_indexes(self) -> tuple[Index, ...]:
        """Dropped indexes that a statement still holds."""
        return tuple(index for ref in self.retired if (index := ref()) is not None)

    def _all_indexes(self) -> tuple[Index, ...]:
        indexes = self.secondary_indexes()
        return indexes if self.primary is None else (*indexes, self.primary)

    def load(self, rows: Mapping[Key, Row]) -> None:
        self._adopt_rows(rows if isinstance(rows, dict) else dict(rows), self.size_of_rows(rows.values()))

    def build_rows(self, source: Source, conversion: Conversion) -> Build:
        return TableBuild(source, conversion, self.size_of)

    def build_index(
        self, index: Index, source: Source, duplicate: Callable[[Any], Error] | None, may_fail: bool
    ) -> Build:
        return (InvertedBuild if index.is_inverted else IndexBuild)(source, index, duplicate, may_fail=may_fail)

    def unpack(self, batch: bytes) -> tuple[Iterable[Key], list[Row]]:
        """Return the keys and rows of a batch that is stored by column. Invalid data raises ProtocolError."""
        keys, rows = self.sharing.unpack(batch)
        if self.key_of is not None:
            return map(self.key_of, rows), rows
        if keys is None:
            raise ProtocolError(f"a batch of rows lacks the row ids of table {self.name}")
        return keys, rows

    def _adopt_rows(self, rows: dict[Key, Row], size: int, disposal: Disposal | None = None) -> None:
        """Replace the rows. `disposal` is that of the rows' other owner."""
        self._rows, self.size, self._disposal = rows, size, disposal or Disposal(rows)
        self.newest = rows.get

    def arm_disposals(self) -> None:
        """Let the rows and indexes be freed gradually if they have grown large. DDL calls this before it drops them."""
        for disposal in self.disposals():
            disposal.arm()

    def disposals(self) -> list[Disposal]:
        """Those of its rows and indexes."""
        return [self._disposal, *(index.disposal for index in filter(None, (self.primary, *self.indexes.values())))]

    def footprint(self) -> Footprint:
        """The storage of its rows and indexes. Without a memory limit, a few rows stand for all.

        No commit may change the table during the call.
        """
        count, size = len(self._rows), self.size
        if count and not size:
            sample = list(islice(self._rows.values(), _SAMPLED_ROWS))
            size = sum(ROW_BYTES + sum(map(getsizeof, row)) for row in sample) * count // len(sample)
        indexes = filter(None, (self.primary, *self.indexes.values()))
        return {index.disposal: index.size() for index in indexes} | {self._disposal: size}

    def _followed(self) -> Any:
        return self._rows

    def _new_journal(self) -> Journal:
        """Record the changes of all later commits, for as long as the result is referenced."""
        self.apply = compile_and_apply
        return self._journals.new(self._rows)

    def apply_again(self, version: int, writes: Mapping[Key, Row | None]) -> None:
        """Finish an `apply` that was interrupted at an unknown point: what it did is recognised by its links."""
        forget(self, version)
        if isinstance(self._rows, ConvertingRows):
            self._rows.start_over()
        self._recent = ()
        self._has_gone = True
        self._journals.note(writes)
        for key, row in writes.items():
            chain = self._chains.get(key)
            if chain is None or chain[0] != version:
                chain = self._chains[key] = longer(chain, version, self._rows.get(key))
            if row is None:
                self._rows.pop(key, None)
            else:
                self._rows[key] = row
        self.size = self.size_of_rows(self._rows.values())
        if self.primary is not None:
            self.primary.rebuild()
        for index in self.secondary_indexes():
            for key in writes:
                before = row_before(key, self._chains[key])
                if before is not None:
                    index.note_gone(index.value_of(before), key, version)
            index.rebuild()

    def rebuild_index(self, index: Index) -> None:
        index.rebuild()

    def apply_many(self, version: int, writes: Mapping[Key, Any], changes_indexes: Callable[..., bool]) -> int:
        """Apply the deletions, updates and inserts among `writes` as one batch each."""
        rows = self._rows
        self._has_gone = True
        growth = 0
        if not all(writes.values()):  # a deletion, or a row without columns
            deleted = self._delete_many(version, [key for key, row in writes.items() if row is None])
            writes = {key: row for key, row in writes.items() if row is not None} if len(deleted) < len(writes) else {}
            self.counts.deleted += len(deleted)
            growth -= self.size_of_rows(deleted)
            if len(deleted) > len(rows) + len(writes):
                self.sharing.clear()
        if not any(index.known for index in self.costly_indexes):  # These know a row by its identity.
            writes = self.sharing.writes(writes, next(iter(writes), None) in rows)
        if len(writes) < MANY:
            untrack_each(writes.values())
        inserted = writes
        if rows and not rows.keys().isdisjoint(writes):
            growth -= self.size_of_rows(map(rows.__getitem__, filter(rows.__contains__, writes)))
            inserted = self._replace_many(version, writes, changes_indexes)
        self.counts.note(len(writes), 0, len(inserted))
        if inserted:
            self._lengthen_chains(version, inserted, None)
            for index in self._all_indexes():
                index.add_many(inserted)
            rows.update(inserted)
        growth += self.size_of_rows(writes.values())
        self.size += growth
        self.note_growth()
        if len(writes) >= LARGE:
            release_when_quiet()
        return growth

    @advisory("adapt a table to its size")
    def note_growth(self) -> None:
        """Adapt the pools to the table's size, and keep its dicts from growing in one commit. Some commits call it."""
        self.sharing.note_size(len(self._rows))
        if len(self._rows) >= LARGE_KEYS:
            dicts: list[dict[Key, Any]] = [self._chains, self.touched]
            dicts += [] if self.distributed is None or self.distributed.is_on_disk else [self.distributed._by_key]
            self._staggering = self._staggering or Staggering()
            self._staggering.advance(dicts + [index._entries.hashed for index in self._all_indexes()])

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
        for index in self._all_indexes():
            index.remove_many(deleted, all_former, version)
        return all_former

    def _replace_many(
        self, version: int, writes: Mapping[Key, Any], changes_indexes: Callable[..., bool]
    ) -> dict[Key, Any]:
        """Replace the rows that exist, and return the other writes."""
        rows, indexes = self._rows, self.secondary_indexes()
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
        """Store a preimage of many keys: those that share a chain, or have none, go on to share one."""
        link: Chain = (version, preimage, None, _LINK_DEPTH)
        if not self._chains:
            self._chains = dict.fromkeys(keys, link)
            return
        if self._chains.keys().isdisjoint(keys):
            self._chains.update(dict.fromkeys(keys, link))
            return
        chains = list(map(self._chains.get, keys))
        made, deep = {}, set()
        for identity, chain in dict(zip(map(id, chains), chains, strict=True)).items():
            new = made[identity] = longer(chain, version, preimage)
            if new[3] >= THIN_AT_DEPTH and wants_thinning(new):
                deep.add(identity)
        self._chains.update(zip(keys, map(made.__getitem__, map(id, chains)), strict=True))
        if deep:
            self._deep += [key for key, chain in zip(keys, chains, strict=True) if id(chain) in deep]

    # New definitions

    serves = history.serves

    def inherit(self, old: "TableStore", without: Collection[Key]) -> Inheritance:
        self.inheritance = Takeover(self, old, without)
        return self.inheritance

    @property
    def is_converting(self) -> bool:
        return type(self._rows) is not dict

    def convert_some(self, least: int = 0) -> int:
        """A build follows the present rows through its journal, so the conversion waits for it."""
        before, rows = self.size, self._rows
        if isinstance(rows, ConvertingRows) and not self._journals and (copy := rows.step(least)) is not None:
            self._adopt_rows(copy.rows, copy.size, copy.disposal)
            forget(self, self.changed_at)  # The cached rows are copies.
        return self.size - before

    def follow(self, old: "TableStore") -> None:
        self._predecessor, self._has_gone = old, True

    # Pruning, under the commit lock

    def prune(self, floor: int | None) -> bool:
        """A sweep visits all chains, so it waits until enough commits and calls have added to `_credit`."""
        if floor is not None and floor < self.changed_at:
            self._credit += 8
            if floor > self._swept_floor and self._credit >= len(self._chains):
                self._sweep(floor)
            return False
        self._chains, self.moves = {}, []
        self._credit = 0
        if self._has_gone:
            for index in self.secondary_indexes() if self.retired else self.indexes.values():
                if index._gone:
                    index._gone = {}
            if self._moved_at is not None:
                if floor is not None and floor <= self._moved_at:
                    return False
                self._moved_at = self._contents = None
            self._has_gone, self._predecessor = False, None
        return True

    def _sweep(self, floor: int) -> None:
        kept: dict[Key, Chain] = {}  # index scans rely on `_chains` never shrinking while a snapshot is open
        for key, chain in self._chains.items():
            shorter = trimmed(chain, floor)
            if shorter is not None:
                kept[key] = shorter if shorter[3] < chain[3] else chain
        self._chains = kept
        self.moves = [commit for commit in self.moves if commit[0] > floor]
        for index in self.secondary_indexes():
            index.forget_gone(floor)
        history.forget_predecessors(self, floor)
        self._swept_floor = floor
        self._credit = 0

    def keep_versions(self, count: int, open_snapshots: Callable[[], list[int] | None]) -> None:
        """Shorten the chains that grew deep under a long reader."""
        self._credit += count
        if not self._deep:
            return
        keys, self._deep = self._deep, []
        snapshots = open_snapshots()
        if snapshots is None:
            return
        # Many keys may share a chain.
        chains = self._chains
        known: dict[int, Any] = {}
        for key in keys:
            if key not in chains:
                continue
            chain = chains[key]
            if id(chain) not in known:
                known[id(chain)] = chain, thinned(chain, snapshots)
            shorter = known[id(chain)][1]
            if shorter is not None:
                chains[key] = shorter

    def winner_of(self, key: Key) -> int | None:
        """The node that changed `key` last, where that came through the log within certification history."""
        touched = self.touched.get(key)
        return None if touched is None else touched[1]

    # Indexes

    def adopt_indexes(self, indexes: Mapping[str, Index]) -> None:
        """Replace the set of indexes. A present index may get another name.

        An existing plan may still use a dropped index. That index is maintained as non-unique while it is referenced.
        """
        for name, index in indexes.items():
            index.name = name
            if isinstance(index, ExclusionIndex):
                index.key = replace(index.key, name=name)
        kept = set(indexes.values())
        dropped = [index for index in self.indexes.values() if index not in kept]
        retired = [index for index in self.retired_indexes() if index not in dropped]
        self.retired = list(map(weakref.ref, [*retired, *dropped]))
        self.indexes = dict(indexes)
        self.apply = compile_and_apply
        self._has_gone = self._has_gone or any(index._gone for index in indexes.values())
        self.unique_indexes = tuple(index for index in indexes.values() if index.unique)
        self.checked_indexes = tuple(index for index in indexes.values() if index.unique or index.is_computed)
        computed = [index for index in indexes.values() if isinstance(index, ComputedIndex)]
        self.functional_indexes = tuple(index for index in computed if index.is_functional)
        self.costly_indexes = tuple(index for index in computed if index.is_costly)
        self.exclusions = tuple(index for index in indexes.values() if isinstance(index, ExclusionIndex))
        self.deferrable_keys = self.find_deferrable_keys()

    def find_deferrable_keys(self) -> tuple[UniqueKey, ...]:
        """Compute `deferrable_keys`."""
        keys = [*self.definition.uniques, *[index.key for index in self.exclusions]]
        return tuple(key for key in keys if key.deferrable)

    # Invariants, for databases opened with is_debug

    def check(self) -> None:
        """Raise InternalError if an index disagrees with the rows."""
        if not self.is_converting and self.size != self.size_of_rows(self._rows.values()):
            raise InternalError(f"the size of table {self.name} differs from the rows")
        for index in filter(None, (*self.indexes.values(), self.primary)):
            index.check()


@advisory("measure the storage of a table", dict)
def footprint_of(stores: Iterable[TableStore]) -> Footprint:
    """The storage of several tables."""
    return {disposal: size for store in stores for disposal, size in store.footprint().items()}


def shape_of(definition: Table) -> str:
    """A short text that two definitions share only if their rows mean the same: part of a write set."""
    definition = expanded(definition)
    facts = (
        definition.kind.value,
        [(column.name, _values_of(column.type), column.not_null, column.generated) for column in definition.columns],
        definition.primary_key.columns if definition.primary_key else (),
        [(key.columns, key.nulls_not_distinct) for key in definition.uniques],
        [check.expression for check in definition.checks],
        *[(column.name, column.key_rule) for column in definition.columns if column.key_rule],
    )
    return hashlib.blake2b(repr(facts).encode(), digest_size=8).hexdigest()


def _values_of(sql_type: SqlType) -> object:
    """A type, and its labels in their order if it is an enum type: a value knows its place among them."""
    if (sql_type.element or sql_type).is_composite:
        return structure_to_wire(sql_type)
    return str(sql_type), sql_type.labels if sql_type.element is None else sql_type.element.labels
