"""A table as transactions and plans see it: a definition, indexes, and a store in memory or on disk.

A move (:mod:`exdbsql.engine.mvcc.moves`) replaces the store and keeps the table. Each read therefore takes the store
from the table anew, and then stays with it.
"""

import hashlib
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from operator import attrgetter
from typing import Any, Concatenate, cast

from exdbsql.engine.mvcc.base.advisory_work import advisory, size_estimator
from exdbsql.engine.mvcc.base.generated_code import indented
from exdbsql.engine.mvcc.base.reservations import Reservations
from exdbsql.engine.mvcc.base.row_sizes import row_size_function, rows_size_function
from exdbsql.engine.mvcc.base.sharing import Sharing
from exdbsql.engine.mvcc.base.versions import (
    Key,
    Row,
)
from exdbsql.engine.mvcc.builds.journal import Journals
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex, make_unique_index
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index, PrimaryIndex
from exdbsql.engine.mvcc.tables.row_counts import RowCounts
from exdbsql.engine.mvcc.tables.storage import PLACES, Inheritance, Storage, Writes
from exdbsql.schema.errors import Error, ProtocolError
from exdbsql.schema.memory.lazy_free import Footprint, LazyFree
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import Table, TableKind, UniqueKey
from exdbsql.schema.types.nested_types import structure_to_wire
from exdbsql.schema.types.sql_types import SqlType


def _from_store[**P, R](method: Callable[Concatenate[Storage, P], R]) -> Callable[Concatenate[StoredTable, P], R]:
    """Return a method that stands for that of the present store. It adds no Python frame to a call."""
    return cast(Callable[..., R], property(attrgetter(f"storage.{method.__name__}")))


class StoredTable:
    """One table. Only this package uses the attributes that begin with an underscore.

    Attributes:
        definition: the table of the dictionary.
        kind: how its rows reach other nodes.
        storage: its present store. `new_store` makes the first one.
        is_on_disk: whether that store has a disk.
        changed_at: the version of the last commit that has begun to change the table.
        newest: `get` at `NEWEST`. The store sets it, so that it can be a built-in function.
        apply: ``apply(table, version, writes)`` changes rows and indexes, and returns the growth in estimated bytes.
            The store sets it, so that it can be generated.
        inheritance: the result of `inherit`, until the schema change is installed.
        key_of: reads the key from a row; None if the key is a hidden row id.
        primary: the primary key as an index; None if there is none.
        indexes: the other indexes by name, those of unique constraints among them.
        unique_indexes: those that claim uniqueness, the primary key not among them.
        exclusions: those of EXCLUDE constraints.
        deferrable_keys: those of its unique keys and EXCLUDE constraints whose check may wait until the commit.
        checked_indexes: those that a row may be refused by: the unique ones, and those with expressions, which may
            fail.
        functional_indexes, costly_indexes: see :mod:`exdbsql.engine.mvcc.tables.computed_index`.
        retired: dropped indexes that a plan may still use.
        dropped: whether the table is gone.
        rebuilt_at: version at which it took the place of a table of other definitions; 0 for never. It has nothing for
            older snapshots.
        former: what those snapshots read instead (:mod:`exdbsql.engine.ddl.snapshot_catalog`), or None.
        successor: for a node-local table of a cluster, the store that has replaced it and the conversion of a row.
        renamed_at: version at which it got its name; 0 if that is its first.
        row_check: returns the compiled `exdbsql.engine.ddl.violations.row_check` of a committed table. It needs the commit lock.
        row_cost: the relative time that a commit takes for a row with its index entries.
        row_functions: a definition and its row functions, compiled on first use (`Transaction.row_rules`).
        size_of: estimated bytes of a row; None without a memory limit.
        size_of_rows: their sum over some rows; 0 without a memory limit.
        size: their sum over the rows in memory.
        sharing: the pools of repeated values (:mod:`exdbsql.engine.mvcc.base.sharing`).
        _derived: the tables that borrow or inherit its rows (:mod:`exdbsql.engine.mvcc.freeing`).
        _journals: record the changes for builds (:mod:`exdbsql.engine.mvcc.builds.journal`).
        reserved: what prepared commits have reserved.
        touched: replicated tables: (log position, origin node) of each key's last change, within certification history.
        moves: the recent commits that have changed or deleted primary keys. Each has its version, and the new key or None
            for each old one. Spilled deletions have `SpilledWrites.deleted_keys` instead.
        distributed: DISTRIBUTED tables: dots and vector (:mod:`exdbsql.engine.distributed.exchange`); else None.
    """

    __slots__ = (
        "__weakref__",
        "_derived",
        "_journals",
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
        "former",
        "functional_indexes",
        "indexes",
        "inheritance",
        "is_on_disk",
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
        "row_check",
        "row_cost",
        "row_functions",
        "shape",
        "sharing",
        "size",
        "size_of",
        "size_of_rows",
        "storage",
        "successor",
        "touched",
        "unique_indexes",
    )

    newest: Callable[[Key], Row | None]
    apply: Callable[[StoredTable, int, Writes], int]
    row_check: Callable[[], Callable[[Row], Error | None]]

    def __init__(
        self, definition: Table, version: int, new_store: Callable[[StoredTable], Storage], *, sized: bool = False
    ) -> None:
        self.definition = definition
        self.name = definition.name
        self.kind = definition.kind
        self.is_on_disk = False
        self.size = 0
        self._journals = Journals()
        self._derived: set[weakref.ref[StoredTable]] = set()
        self.changed_at = version
        self.counts = RowCounts()
        self.inheritance: Inheritance | None = None
        self.dropped = False
        self.successor: tuple[StoredTable, Callable[[Row], Row] | None] | None = None
        self.rebuilt_at = self.renamed_at = 0
        self.former: Any = None
        self.row_functions: Any = None
        self.retired: list[weakref.ref[Index]] = []
        self.moves: list[tuple[int, dict[Key, Key | None] | Callable[[Collection[Key]], Iterable[Key]]]] = []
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
        self.row_cost = 1 + len(self.indexes)
        self.functional_indexes = tuple(one for one in self.unique_indexes if isinstance(one, ComputedIndex))
        self.costly_indexes: tuple[ComputedIndex, ...] = ()
        self.use(new_store(self))

    def __repr__(self) -> str:
        return f"<table {self.name} ({self.kind.value}), {self.count()} rows, changed at {self.changed_at}>"

    @property
    def is_committed(self) -> bool:
        """False for a table that uncommitted DDL has made."""
        return self.changed_at > 0

    def use(self, storage: Storage) -> None:
        """Read and write this store from now on. The call may be repeated after an interrupt."""
        self.storage, self.is_on_disk = storage, storage.disk is not None
        storage.attach()
        PLACES.epoch = object()

    # Reads. The other operations of the store are called through `storage`.

    get = _from_store(Storage.get)
    get_many = _from_store(Storage.get_many)
    rows_at = _from_store(Storage.rows_at)
    scan = _from_store(Storage.scan)
    export = _from_store(Storage.export)
    changed_since = _from_store(Storage.changed_since)
    changed_keys = _from_store(Storage.changed_keys)
    is_frozen_at = _from_store(Storage.is_frozen_at)
    lookup = _from_store(Storage.lookup)
    may_contain = _from_store(Storage.may_contain)
    seek = _from_store(Storage.seek)
    read_range = _from_store(Storage.read_range)
    search = _from_store(Storage.search)
    conflicting = _from_store(Storage.conflicting)
    count = _from_store(Storage.count)
    count_at = _from_store(Storage.count_at)
    batch_rows = _from_store(Storage.batch_rows)
    estimate_value = _from_store(Storage.estimate_value)
    estimate_range = _from_store(Storage.estimate_range)
    distinct = _from_store(Storage.distinct)
    sample = _from_store(Storage.sample)
    version_count = _from_store(Storage.version_count)
    check = _from_store(Storage.check)

    # Templates return Python source, and their arguments are source too. They read the newest state in either place.

    def row_code(self, store: str, key: str) -> str:
        """An expression for the row of a key, or None."""
        return f"{store}.newest({key})"

    def taken_code(self, index: str, value: str, key: str) -> str:
        """A test of whether a row other than that of `key`, which may be None, has a value in a secondary index."""
        return f"{index}.bucket_of({value}, {key}) != {key}"

    def lookup_code(self, index: str, value: str, several: list[str]) -> list[str]:
        """Lines that set ``key`` to the only key of a value or None, or else run `several` with the list ``keys``."""
        return [
            f"key = {index}.bucket_of({value})",
            "if type(key) is dict:",
            "    keys = [*key]",
            *indented(several),
        ]

    # Commits, under the commit lock

    def forget_formers(self, floor: int | None) -> None:
        """Release the replaced tables that no snapshot from `floor` on can read."""
        table = self
        while table.former is not None and floor is not None and table.rebuilt_at > floor:
            table = table.former.store
        table.former = None

    def replaced_tables(self) -> Iterator[StoredTable]:
        """The tables that TRUNCATE or a rewrite has replaced, and that this one keeps for older snapshots."""
        table = self
        while True:
            emptied, former = table.storage._predecessor, table.former
            if emptied is None and former is None:
                return
            yield (table := former.store if emptied is None else emptied.table)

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

    def winner_of(self, key: Key) -> int | None:
        """The node that changed `key` last, where that came through the log within certification history."""
        touched = self.touched.get(key)
        return None if touched is None else touched[1]

    def unpack(self, batch: bytes) -> tuple[Iterable[Key], list[Row]]:
        """Return the keys and rows of a batch that is stored by column. Invalid data raises ProtocolError."""
        keys, rows = self.sharing.unpack(batch)
        if self.key_of is not None:
            return map(self.key_of, rows), rows
        if keys is None:
            raise ProtocolError(f"a batch of rows lacks the row ids of table {self.name}")
        return keys, rows

    def arm_lazy_frees(self) -> None:
        """Let the rows and indexes be freed gradually if they have grown large. DDL calls this before it drops them."""
        for lazy_free in self.lazy_frees():
            lazy_free.arm()

    def drop_index_entries(self) -> None:
        """Drop the index entries in memory, after another store has replaced the one that read them."""
        self.arm_lazy_frees()
        for index in self._all_indexes():
            index.adopt(index.new_entries(is_ordered=True))
            index._gone, index._gone_in_bulk = {}, ()

    def lazy_frees(self) -> list[LazyFree]:
        """Those of its rows and indexes."""
        return [
            self.storage._lazy_free,
            *(index.lazy_free for index in filter(None, (self.primary, *self.indexes.values()))),
        ]

    # New definitions

    def place_beside(self, other: Storage) -> None:
        """Put this new, empty table where another store is. That one may have moved since this table was made."""
        if self.storage.disk is not other.disk:
            self.use(other.beside(self))

    def inherit(self, old: StoredTable, without: Collection[Key]) -> Inheritance:
        """See `Storage.inherit`."""
        self.place_beside(former := old.storage)
        self.inheritance = self.storage.inherit(former, without)
        old._note_derived(self)
        return self.inheritance

    def _note_derived(self, table: StoredTable) -> None:
        self._derived.add(weakref.ref(table, self._derived.discard))

    def follow(self, old: StoredTable) -> None:
        """See `Storage.follow`."""
        self.place_beside(former := old.storage)
        self.storage.follow(former)

    followed = _from_store(Storage.followed)
    new_journal = _from_store(Storage.new_journal)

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
        self.row_cost = 1 + sum(index.entry_cost for index in indexes.values())
        self.storage.attach()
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


@advisory("measure the storage of a table", dict)
def footprint_of(stores: Iterable[StoredTable]) -> Footprint:
    """The storage of several tables."""
    return {lazy_free: size for store in stores for lazy_free, size in store.storage.footprint().items()}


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
        *filter(None, [definition.has_late_constraints]),
    )
    return hashlib.blake2b(repr(facts).encode(), digest_size=8).hexdigest()


def _values_of(sql_type: SqlType) -> object:
    """A type, and its labels in their order if it is an enum type: a value knows its place among them."""
    if (sql_type.element or sql_type).is_composite:
        return structure_to_wire(sql_type)
    return str(sql_type), sql_type.labels if sql_type.element is None else sql_type.element.labels
