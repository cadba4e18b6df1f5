"""The storage interface: how code outside this package reads and changes the committed rows of one table.

A *store* maps keys to rows and maintains the entries of the table's indexes. An `Index` argument only says which
entries are meant. A table (:mod:`.table`) holds either a `MemoryStore` or a `DiskStore`.
tests/engine/mvcc/tables/test_storage.py is their contract.

1. A snapshot is a version number. A read needs no lock and is exact, provided that its snapshot is registered
   (:mod:`.base.snapshots`). A read at `NEWEST` is exact under the commit lock. Without the lock, it may see part of a
   commit.
2. A commit raises the table's `changed_at` before it changes anything. A reader may therefore read the newest state
   first and `changed_at` second. If that is not above its snapshot, the result is valid, even for an unregistered
   snapshot.
3. No result changes with later commits. A result that can be as large as the table is an iterator or an abstract
   mapping, which a store may fill on demand.
4. Changes are serial, under the commit lock. A store accepts any row. Constraints, conflicts and durability belong to
   the layers above it.

Index reads take a `View`, so the store merges the reader's own writes with its entries. A merge above the store would
pass the hidden entries again in each read, and a transaction that consumes a queue would take quadratic time.

A store may also offer :mod:`.shortcuts`. The interface leaves out the table's definition, its certification history,
its dots and the accounting of memory.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any, Final, Protocol, Self

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import Build, Source
from exdbsql.engine.mvcc.builds.journal import Journal
from exdbsql.engine.mvcc.builds.table_build import Conversion
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_scan import Branch
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.shortcuts import Shortcuts
from exdbsql.schema.errors import Error
from exdbsql.schema.memory.lazy_free import Footprint, LazyFree

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable

NEWEST: Final = 2**62
"""The snapshot that sees every change."""

AFTER_ALL: Final = NEWEST + 1
"""Later than every snapshot. It is the `changed_at` of a store whose index entries may belong to other rows."""

LISTED_KEYS: Final = 25_000
"""Certification, builds and DDL list the keys of a staged commit up to this size, as they do for an ordinary one."""

Writes = Mapping[Key, Row | None]
"""New rows by key. None deletes a row."""

Select = Callable[[Iterable[Any]], list[Any]]


class Places:
    """`epoch` is replaced after any store has moved between memory and disk, which outdates summaries of many stores."""

    def __init__(self) -> None:
        self.epoch = object()


PLACES: Final = Places()


class View:
    """A snapshot and the reader's own writes. A store may set `scan_state`, to keep data between index reads."""

    __slots__ = ("by_table", "scan_state", "snapshot")

    by_table: dict[StoredTable, Overlay]
    snapshot: int
    scan_state: tuple[int, dict[object, Any]]


class Inheritance(Protocol):
    """What a new store takes over from the store of its table's previous definition. No call depends on the row count.

    Until `complete`, the old store is unaffected, and the new one answers reads at `NEWEST` while the old one is unchanged.
    """

    def rows(self, projection: Projection) -> None:
        """Take the rows and their primary index. The keys must stay the same."""

    def entries(self, index: Index, former: Index) -> None:
        """Take the entries of an index that has the same value for each key."""

    def complete(self, version: int) -> None:
        """Let the new store take commits from `version` on. The call may be repeated after an interrupt.

        The old store takes none afterwards, and goes on answering all reads in its own layout.
        """


class Storage(Shortcuts, Protocol):
    """The rows and index entries of one table.

    Attributes:
        table: its owner. After a move, the owner has another store, and this one no longer changes.
        disk: where the rows are, or None for memory.
        _lazy_free: stands for the rows in a `Footprint`.
        _predecessor: the store that had the rows before they were all removed (see `follow`).
    """

    __slots__ = ()

    table: StoredTable
    disk: Disk | None
    _lazy_free: LazyFree
    _predecessor: Any

    def attach(self) -> None:
        """Set `newest` and `apply` of the table, and `bucket_of` of its present indexes. The call may be repeated."""

    def beside(self, table: StoredTable) -> Storage:
        """Return an empty store for another table, in the same place."""

    @property
    def may_be_damaged(self) -> bool:
        """Whether a read can meet a damaged file, even among deleted rows."""
        return self.disk is not None and bool(self.disk.damage)

    # Rows

    def get(self, key: Key, snapshot: int) -> Row | None:
        """Return the row of a key, or None."""

    def get_many(self, keys: Collection[Key], snapshot: int = NEWEST) -> list[Any]:
        """Return the result of `get` for each key."""

    def rows_at(self, snapshot: int = NEWEST, writes: Writes | None = None) -> Mapping[Key, Row]:
        """Return all rows, as changed by `writes`. The mapping stays valid after the snapshot has ended."""

    def scan(
        self,
        snapshot: int,
        select: Select,
        with_keys: bool,
        key_of: Callable[[Any], Key],
        columns: frozenset[int] | None = None,
    ) -> Iterator[list[Any]]:
        """Yield the results of `select` for batches of rows or (key, row) pairs.

        `select` must have no effects, because it may run twice. `key_of` returns the key of one of its results.
        Values outside `columns` may be None.
        """

    def export(self, snapshot: int, size: int) -> Iterator[tuple[list[Key], list[Row]]]:
        """Yield the keys and rows in batches of at most `size`. Concurrent commits can leave a batch empty.

        Each step is short, except that a table in memory may list its keys once.
        """

    def changed_since(self, key: Key, snapshot: int) -> bool:
        """Whether a commit after a snapshot has changed a key."""

    def changed_keys(self, snapshot: int, among: Collection[Key] | None = None) -> list[Key]:
        """Return the keys that commits after a snapshot have changed, or those of `among` in their order."""

    def is_frozen_at(self, snapshot: int) -> bool:
        """Whether an open snapshot reads a frozen state. It then preserves no rows of later versions."""
        return False

    def has_bulk_change_after(self, snapshot: int) -> bool:
        """Whether a change has followed a snapshot whose keys are too many to list."""
        return False

    def items_between(self, low: Key | None, high: Key | None) -> Iterator[tuple[Key, Row]] | None:
        """Iterate over the newest keys and rows from `low` to before `high`, if the store keeps them in key order."""
        return None

    def highest_keys(self) -> Iterable[Key]:
        """Return keys of the newest rows, among them the highest integer."""

    # Indexes

    def lookup(self, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> list[Key]:
        """Return the keys of the rows that have one of some distinct values. None finds NULL."""

    def may_contain(self, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> bool:
        """Return False only if no row has had one of the values from `snapshot` on. It is exact at `NEWEST`."""

    def seek(
        self, view: View, index: Index, value: Any, with_keys: bool, columns: frozenset[int] | None = None
    ) -> Iterable[Any]:
        """Return the rows, or (key, row) pairs, that have a value."""

    def read_range(
        self, view: View, index: Index, near: Bound, far: Bound, reverse: bool, with_keys: bool, size: int, last: bool
    ) -> tuple[list[Any], Bound]:
        """Read at least `size` rows, or (key, row) pairs, in the order of the entries from `near` towards `far`.

        Return them with the next value of `near`, which is None at the end. With `last`, the caller does not continue,
        so the result may end among the rows of one entry.
        """

    def search(self, branches: Sequence[Branch], snapshot: int, overlay: Overlay | None, most: int) -> list[Key] | None:
        """Return distinct keys that include those of all matches, or None if an index may have more than `most`."""

    def conflicting(self, index: ExclusionIndex, value: Any) -> Iterable[tuple[Any, Key]]:
        """Return the (value, key) pairs of the newest rows that conflict with a value."""

    # Estimates, whose cost does not grow with the table

    def count(self) -> int:
        """Return the exact number of newest rows."""

    def count_at(self, snapshot: int) -> int | None:
        """Return the number of rows at a snapshot, or None if only a scan can tell."""

    def estimate_value(self, index: Index, value: Any, overlay: Overlay | None = None) -> int:
        """Estimate the newest rows that have a value, plus those in a write buffer."""

    def estimate_range(self, index: Index, start: Bound, stop: Bound, overlay: Overlay | None = None) -> int:
        """Like `estimate_value`, for the entries between two bounds."""

    def distinct(self, index: Index, columns: int) -> int | None:
        """Estimate the distinct values in the first columns of an index. None if the store does not know."""

    def sample(self, size: int) -> list[Row]:
        """Return about `size` rows from all parts of the table. They may repeat, and may have been changed since."""

    def version_count(self) -> int:
        """Return the number of keys that have old versions."""

    def old_bytes(self) -> int:
        """Estimate the memory of the old versions, without the predecessors. Any thread may ask."""

    def stored_bytes(self, index: Index | None = None) -> int:
        """Estimate the bytes of the rows or of an index in files."""
        return 0

    def footprint(self) -> Footprint:
        """Return what dropping the table would free. No commit may change the table during the call."""

    # Changes. `apply` is an attribute of the table.

    def apply_again(self, version: int, writes: Writes) -> None:
        """Finish an `apply` that was interrupted at an unknown point."""

    def keep_versions(self, count: int) -> bool:
        """Note that a commit of `count` rows was published while snapshots were open. Return whether `thin` is due."""

    def thin(self, is_read: Callable[[int, int], bool]) -> None:
        """Drop the versions between the open snapshots. `is_read` is a `Readers.overlap_test`."""

    def prune(self, floor: int | None, is_urgent: bool = False) -> bool:
        """Drop versions that no snapshot from `floor` on needs, or all for None. Return whether none are left.

        A store may postpone costly work, unless that `is_urgent`.
        """

    def load(self, rows: Mapping[Key, Row]) -> None:
        """Import the rows of a table that no reader knows yet. The caller gives them up, and builds the indexes."""

    def rebuild_index(self, index: Index) -> None:
        """Compute all entries of an index again, in one step. No query may be using the index."""

    def drop_caches(self) -> None:
        """Evict the caches."""

    def note_unordered_changes(self) -> None:
        """Discard the caches that follow commits, because rows were applied out of the order of their versions."""
        return

    def check(self) -> None:
        """Raise InternalError if an index disagrees with the rows."""

    # Builds

    def followed(self) -> Any:
        """See `Source`."""

    def new_journal(self) -> Journal:
        """See `Source`."""

    def build_rows(self, source: Source, conversion: Conversion) -> Build:
        """Return a build that fills this new table with converted rows."""

    def build_index(
        self, index: Index, source: Source, duplicate: Callable[[Any], Error] | None, may_fail: bool
    ) -> Build:
        """Return a build that fills a new index from this table or from the build of its rows (see `EntriesBuild`)."""

    # New definitions. A store returns every row in the layout of its own definition.

    def inherit(self, old: Self, without: Collection[Key]) -> Inheritance:
        """Begin to take over from `old`, except for some keys. No reader knows this store yet."""

    @property
    def is_converting(self) -> bool:
        """Whether `convert_some` has work left."""
        return False

    def convert_some(self, least: int = 0) -> int:
        """Rewrite some inherited rows in a short step, which no read can tell. Return the growth in estimated bytes."""
        return 0

    def follow(self, old: Self) -> None:
        """Let this new, empty store answer earlier snapshots with the rows of `old`, which has the same definition."""

    def serves(self, snapshot: int, commit_lock: AbstractContextManager[Any]) -> bool:
        """Prepare for reads at an open snapshot, or return False if it precedes the store. The caller holds no lock."""

    def _forget_predecessors(self, floor: int) -> None:
        """Release the predecessors that no snapshot from `floor` on can read."""
        store = self
        while store._predecessor is not None and store.table.since > floor:
            store = store._predecessor
        store._predecessor = None


def scan_state(view: View) -> dict[object, Any]:
    """Return a dict that keeps data between reads, for as long as the snapshot stays the same."""
    if not hasattr(view, "scan_state") or view.scan_state[0] != view.snapshot:
        view.scan_state = view.snapshot, {}
    return view.scan_state[1]
