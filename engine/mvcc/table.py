"""In-memory table storage: a dict of the newest committed rows, and version chains for older snapshots.

A commit holds the commit lock and takes these steps in order:

1. Set `changed_at` of the table to the new version.
2. Store a key's preimage in `chains`, then change its row.
3. Store a lost index value in `gone`, then change the index. This may come before the change of the row.
4. After the last table, publish the version to new snapshots.

Readers hold no lock and use the reverse order. They read `rows` or an index in one atomic call
(:mod:`exdbsql.engine.mvcc.atomic`), then read `changed_at`. If it is not above the snapshot, the result is valid.
Otherwise `chains` has every preimage they need. A visibility check thus costs one comparison per call.

A snapshot may open at any time, so chains are always stored. They are dropped after the commit if no snapshot needs
them.
"""

import hashlib
import weakref
from collections.abc import Callable, Iterable, Mapping
from itertools import compress, islice, repeat
from operator import is_not, itemgetter, not_
from sys import getsizeof
from typing import Any, Final

from exdbsql.engine.mvcc.apply_code import Apply, compile_and_apply
from exdbsql.engine.mvcc.atomic import copy_of
from exdbsql.engine.mvcc.computed_index import ComputedIndex, make_unique_index
from exdbsql.engine.mvcc.disposal import LARGE, Disposal, Footprint
from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.gc_tuning import MANY, untrack_each
from exdbsql.engine.mvcc.growth import LARGE_KEYS, Staggering
from exdbsql.engine.mvcc.index import Index, Moves, PrimaryIndex
from exdbsql.engine.mvcc.journal import Journal, Journals
from exdbsql.engine.mvcc.memory import ROW_BYTES, row_size_function, rows_size_function
from exdbsql.engine.mvcc.reservations import Reservations
from exdbsql.engine.mvcc.scan_cache import ScanCache, forget
from exdbsql.engine.mvcc.scan_replay import ChangedRow
from exdbsql.engine.mvcc.sharing import Sharing
from exdbsql.engine.mvcc.version_vectors import Dots
from exdbsql.engine.mvcc.versions import (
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
from exdbsql.schema.errors import InternalError, ProtocolError
from exdbsql.schema.model.domains import expanded
from exdbsql.schema.model.table import Table, TableKind, UniqueKey
from exdbsql.schema.types.nested_types import structure_to_wire
from exdbsql.schema.types.sql_types import SqlType

_LINK_DEPTH: Final = 1
_SAMPLED_ROWS: Final = 8

CACHED_ROWS: Final = 512
"""So many rows stay in the processor's cache between the passes of a bulk change."""


class TableStore:
    """The rows of one table.

    Attributes:
        definition: the table of the dictionary.
        kind: how its rows reach other nodes.
        rows: newest committed rows by key. Read it with atomic calls only.
        apply: applies committed writes (:mod:`exdbsql.engine.mvcc.apply_code`).
        scans: lists that scans have made (:mod:`exdbsql.engine.mvcc.scan_cache`), or None.
        scan_changes: what commits have changed since, all of it after the version `changes_from`.
        chains: what older snapshots need, by key (:mod:`exdbsql.engine.mvcc.versions`).
        changed_at: version of the newest commit that touches it.
        has_gone: whether a commit may have added to `gone` of an index since `forget_versions`.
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
        renamed_at: version at which it got its name; 0 if that is its first.
        row_functions: a definition and its row functions, compiled on first use (:mod:`exdbsql.engine.txn.row_rules`).
        size_of: estimated bytes of a row; None without a memory limit.
        size_of_rows: their sum over some rows; 0 without a memory limit.
        size: their sum over `rows`.
        sharing: the pools of repeated values (:mod:`exdbsql.engine.mvcc.sharing`).
        journals: record the changes for builds (:mod:`exdbsql.engine.mvcc.journal`).
        reserved: what prepared commits have reserved.
        touched: replicated tables: (log position, origin node) of each key's last change, within certification history.
        deep: keys whose chains want thinning.
        distributed: DISTRIBUTED tables: dots and vector (:mod:`exdbsql.engine.replication.distributed`); else None.
    """

    __slots__ = (
        "_disposal",
        "_staggering",
        "apply",
        "chains",
        "changed_at",
        "changes_from",
        "checked_indexes",
        "costly_indexes",
        "credit",
        "deep",
        "deferrable_keys",
        "definition",
        "distributed",
        "dropped",
        "exclusions",
        "functional_indexes",
        "has_gone",
        "indexes",
        "journals",
        "key_of",
        "kind",
        "name",
        "positions_of_key",
        "primary",
        "rebuilt_at",
        "renamed_at",
        "reserved",
        "retired",
        "row_functions",
        "rows",
        "scan_changes",
        "scans",
        "shape",
        "sharing",
        "size",
        "size_of",
        "size_of_rows",
        "swept_floor",
        "touched",
        "unique_indexes",
    )

    def __init__(self, definition: Table, version: int, *, sized: bool = False) -> None:
        self.definition = definition
        self.name = definition.name
        self.kind = definition.kind
        self.rows: dict[Key, Row] = {}
        self._disposal = Disposal(self.rows)
        self._staggering: Staggering | None = None
        self.size = 0
        self.journals = Journals()
        self.scans: ScanCache | None = None
        self.scan_changes: list[ChangedRow] = []
        self.changes_from = version
        self.chains: dict[Key, Chain] = {}
        self.changed_at = version
        self.apply: Apply = compile_and_apply
        self.credit = 0
        self.has_gone = False
        self.swept_floor = -1
        self.dropped = False
        self.rebuilt_at = self.renamed_at = 0
        self.deep: list[Key] = []
        self.row_functions: Any = None
        self.retired: list[weakref.ref[Index]] = []
        self.touched: dict[Key, tuple[int, int]] = {}
        self.reserved = Reservations()
        self.exclusions: tuple[ExclusionIndex, ...] = ()
        self.deferrable_keys = self.find_deferrable_keys()
        self.distributed = Dots() if definition.kind is TableKind.DISTRIBUTED else None
        self.size_of = row_size_function(definition) if sized else None
        self.size_of_rows = rows_size_function(definition) if sized else lambda rows: 0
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
        self.functional_indexes: tuple[ComputedIndex, ...] = ()
        self.costly_indexes: tuple[ComputedIndex, ...] = ()

    def __repr__(self) -> str:
        return f"<table {self.name} ({self.kind.value}), {len(self.rows)} rows, changed at {self.changed_at}>"

    # Readers

    def row_at(self, key: Key, newest: Row | None, snapshot: int) -> Row | None:
        """The row of `key` as `snapshot` sees it, where `newest` was read from `rows` before this call."""
        return row_at(key, self.chains.get(key), newest, snapshot)

    def rows_at(self, snapshot: int) -> dict[Key, Row]:
        """All rows as `snapshot` sees them, in a dictionary of the caller's own."""
        rows = copy_of(self.rows)
        if self.changed_at <= snapshot:
            return rows
        for key, chain in copy_of(self.chains).items():
            if chain[0] > snapshot:
                row = row_at(key, chain, None, snapshot)
                if row is None:
                    rows.pop(key, None)
                else:
                    rows[key] = row
        return rows

    def changed_since(self, key: Key, snapshot: int) -> bool:
        """Whether a commit after the open `snapshot` changed `key`."""
        chain = self.chains.get(key)
        return chain is not None and chain[0] > snapshot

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

    def load(self, rows: dict[Key, Row]) -> None:
        """Set the rows of a table that no reader knows yet. The caller builds the secondary indexes."""
        self.adopt_rows(rows, self.size_of_rows(rows.values()))
        if self.primary is not None:
            self.primary.rebuild()

    def unpack(self, batch: bytes) -> tuple[Iterable[Key], list[Row]]:
        """Return the keys and rows of a batch that is stored by column. Invalid data raises ProtocolError."""
        keys, rows = self.sharing.unpack(batch)
        if self.key_of is not None:
            return map(self.key_of, rows), rows
        if keys is None:
            raise ProtocolError(f"a batch of rows lacks the row ids of table {self.name}")
        return keys, rows

    def adopt_rows(self, rows: dict[Key, Row], size: int, disposal: Disposal | None = None) -> None:
        """Like `load`, but the caller also builds the primary index. `disposal` is that of the rows' other owner."""
        self.rows, self.size, self._disposal = rows, size, disposal or Disposal(rows)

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
        count, size = len(self.rows), self.size
        if count and not size:
            sample = list(islice(self.rows.values(), _SAMPLED_ROWS))
            size = sum(ROW_BYTES + sum(map(getsizeof, row)) for row in sample) * count // len(sample)
        indexes = filter(None, (self.primary, *self.indexes.values()))
        return {index.disposal: index.size() for index in indexes} | {self._disposal: size}

    def new_journal(self) -> Journal:
        """Record the changes of all later commits, for as long as the result is referenced."""
        self.apply = compile_and_apply
        return self.journals.new(self.rows)

    def apply_again(self, version: int, writes: Mapping[Key, Row | None]) -> None:
        """Finish an `apply` that was interrupted at an unknown point: what it did is recognised by its links."""
        forget(self, version)
        self.journals.note(writes)
        for key, row in writes.items():
            chain = self.chains.get(key)
            if chain is None or chain[0] != version:
                chain = self.chains[key] = longer(chain, version, self.rows.get(key))
            if row is None:
                self.rows.pop(key, None)
            else:
                self.rows[key] = row
        self.size = self.size_of_rows(self.rows.values())
        if self.primary is not None:
            self.primary.rebuild()
        for index in self.secondary_indexes():
            for key in writes:
                before = row_before(key, self.chains[key])
                if before is not None:
                    index.note_gone(index.value_of(before), key, version)
            index.rebuild()

    def apply_many(self, version: int, writes: Mapping[Key, Any], changes_indexes: Callable[..., bool]) -> int:
        """Apply the deletions, updates and inserts among `writes` as one batch each."""
        rows = self.rows
        self.has_gone = True
        growth = 0
        if not all(writes.values()):  # a deletion, or a row without columns
            deleted = self._delete_many(version, [key for key, row in writes.items() if row is None])
            writes = {key: row for key, row in writes.items() if row is not None} if len(deleted) < len(writes) else {}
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

    def note_growth(self) -> None:
        """Adapt the pools to the table's size, and keep its dicts from growing in one commit. Some commits call it."""
        self.sharing.note_size(len(self.rows))
        if len(self.rows) >= LARGE_KEYS:
            dicts: list[dict[Key, Any]] = [self.chains, self.touched]
            dicts += [] if self.distributed is None else [self.distributed.by_key]
            self._staggering = self._staggering or Staggering()
            self._staggering.advance(dicts + [index.entries.hashed for index in self._all_indexes()])

    def _rows_of(self, keys: list[Key]) -> list[Any]:
        """Return the row of each key, or None. One `itemgetter` call lets the processor overlap the cache misses."""
        try:
            return list(itemgetter(*keys)(self.rows)) if len(keys) > 1 else [self.rows[keys[0]]]
        except KeyError:
            return list(map(self.rows.get, keys))

    def _delete_many(self, version: int, all_keys: list[Key]) -> list[Row]:
        """Delete the rows that exist, and return them."""
        rows = self.rows
        deleted: list[Key] = []
        all_former: list[Row] = []
        for at in range(0, len(all_keys), CACHED_ROWS):
            keys = all_keys[at : at + CACHED_ROWS]
            former = self._rows_of(keys)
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
        rows, indexes = self.rows, self.secondary_indexes()
        moves: list[Moves] = [([], [], []) for _ in indexes]
        inserted: dict[Key, Any] = {}
        all_keys, all_rows = iter(writes), iter(writes.values())
        while keys := list(islice(all_keys, CACHED_ROWS)):
            new = list(islice(all_rows, CACHED_ROWS))
            former = self._rows_of(keys)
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
        if not self.chains:
            self.chains = dict.fromkeys(keys, link)
            return
        if self.chains.keys().isdisjoint(keys):
            self.chains.update(dict.fromkeys(keys, link))
            return
        chains = list(map(self.chains.get, keys))
        made, deep = {}, set()
        for identity, chain in dict(zip(map(id, chains), chains, strict=True)).items():
            new = made[identity] = longer(chain, version, preimage)
            if new[3] >= THIN_AT_DEPTH and wants_thinning(new):
                deep.add(identity)
        self.chains.update(zip(keys, map(made.__getitem__, map(id, chains)), strict=True))
        if deep:
            self.deep += [key for key, chain in zip(keys, chains, strict=True) if id(chain) in deep]

    # Pruning, under the commit lock

    def prune(self, floor: int | None) -> bool:
        """Drop what no snapshot from `floor` on needs (None: none is open); whether nothing is left to prune.

        A full sweep costs as much as there is; it is paid for by changes and by ends of snapshots, in `credit`.
        """
        if floor is None or floor >= self.changed_at:
            self.forget_versions()
            return True
        self.credit += 8
        if floor > self.swept_floor and self.credit >= len(self.chains):
            self._sweep(floor)
        return False

    def forget_versions(self) -> None:
        """Drop all old row versions and index values, which no snapshot needs."""
        self.chains = {}
        self.credit = 0
        for index in self.secondary_indexes() if self.retired else self.indexes.values():
            if index.gone:
                index.gone = {}
        self.has_gone = False

    def _sweep(self, floor: int) -> None:
        kept: dict[Key, Chain] = {}  # index scans rely on `chains` never shrinking while a snapshot is open
        for key, chain in self.chains.items():
            shorter = trimmed(chain, floor)
            if shorter is not None:
                kept[key] = shorter if shorter[3] < chain[3] else chain
        self.chains = kept
        for index in self.secondary_indexes():
            index.forget_gone(floor)
        self.swept_floor = floor
        self.credit = 0

    def thin(self, open_snapshots: Callable[[], list[int] | None]) -> None:
        """Shorten the chains that grew deep under a long reader; call it after the version was published."""
        keys, self.deep = self.deep, []
        snapshots = open_snapshots()
        if snapshots is None:
            return
        # Many keys may share a chain.
        chains = self.chains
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
        """Replace the set of indexes.

        An existing plan may still use a dropped index. That index is maintained as non-unique while it is referenced.
        """
        kept = set(indexes.values())
        dropped = [index for index in self.indexes.values() if index not in kept]
        retired = [index for index in self.retired_indexes() if index not in dropped]
        self.retired = list(map(weakref.ref, [*retired, *dropped]))
        self.indexes = dict(indexes)
        self.apply = compile_and_apply
        self.has_gone = self.has_gone or any(index.gone for index in indexes.values())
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
        if self.size != self.size_of_rows(self.rows.values()):
            raise InternalError(f"the size of table {self.name} differs from the rows")
        for index in filter(None, (*self.indexes.values(), self.primary)):
            index.check()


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
    )
    return hashlib.blake2b(repr(facts).encode(), digest_size=8).hexdigest()


def _values_of(sql_type: SqlType) -> object:
    """A type, and its labels in their order if it is an enum type: a value knows its place among them."""
    if (sql_type.element or sql_type).is_composite:
        return structure_to_wire(sql_type)
    return str(sql_type), sql_type.labels if sql_type.element is None else sql_type.element.labels
