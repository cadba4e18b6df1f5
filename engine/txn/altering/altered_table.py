"""What a transaction's uncommitted DDL does to the committed rows of one table.

Rows are converted at once only if that evaluates an expression or can fail. If no value or key changes, the private table
borrows the committed rows and index entries. What it cannot borrow is filled when a statement first uses the table.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import field

from exdbsql.engine.builds.builder import Builder
from exdbsql.engine.mvcc.base.derived_rows import Rows, without_keys
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.places import borrowed_table
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_index import with_companions
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.computed_values import ComputedValues
from exdbsql.engine.txn.altering.rebuilds import (
    RowChange,
    empty_index,
    fill_rekeyed,
    key_change,
    rekeyed,
    share_history,
    unique_definitions,
)
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.schema.memory.gc_untracking import untrack_each
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.threads.preemption import yielding


@lazy_dataclass()
class CaughtUp:
    """How far a commit has followed the rows that others changed after the snapshot (:mod:`exdbsql.engine.ddl.resolution`).

    Attributes:
        version: the rows of this version are validated.
        unchanged: the old position of each computed column whose values have all stayed the same, by new position.
        computed: the values of the other computed columns, by committed key.
    """

    version: int
    unchanged: dict[int, int]
    computed: ComputedValues


@lazy_dataclass(eq=False)
class AlteredTable:
    """The effect of all actions so far. A further action makes another object, so a rollback can restore this one.

    Attributes:
        origin: the committed table.
        store: the private table. It is incomplete until `filled` is called.
        snapshot: the version of the committed rows.
        mapping: the sources of the columns, without computed values.
        source: converted committed rows by their committed keys, or the function that makes them.
        changes: the functions that convert and validate a committed row, in order.
        is_rewritten: the table must be replaced, because its rows change or other writers would not check them.
        is_validated: one of `changes` evaluates an expression or can fail.
        is_emptied: no committed row remains, because the transaction has written or removed them all.
        is_truncated: TRUNCATE has removed them.
        has_new_keys: the rows have other keys than in `origin`.
        has_new_references: its foreign keys were validated.
        unbuilt: if the private table borrows its rows, the indexes that cannot borrow their entries. Otherwise None.
    """

    origin: StoredTable
    store: StoredTable
    snapshot: int
    mapping: RowMapping
    source: Rows | Callable[[], Rows]
    changes: tuple[RowChange, ...] = ()
    is_rewritten: bool = False
    is_validated: bool = False
    is_emptied: bool = False
    is_truncated: bool = False
    has_new_keys: bool = False
    has_new_references: bool = False
    unbuilt: list[Index] | None = field(default=None, init=False)
    is_filled: bool = field(default=False, init=False)
    caught_up: CaughtUp | None = field(default=None, init=False)

    @staticmethod
    def unaltered(store: StoredTable, snapshot: int) -> AlteredTable:
        """The state before the first action."""
        return AlteredTable(
            store, store, snapshot, RowMapping.unchanged(store.definition), lambda: store.rows_at(snapshot)
        )

    @property
    def has_other_stored_keys(self) -> bool:
        """Whether a key of the private table may not find its row in `origin`."""
        return self.has_new_keys or key_change(self.origin, self.store) is not None

    def rows(self) -> Rows:
        """The converted rows by their committed keys. Rows that the transaction had replaced may be missing."""
        if callable(self.source):
            rows = self.source()
            self.source = self.keep(rows) if isinstance(rows, dict) else rows
        return self.source

    def keep(self, rows: dict[Key, Row]) -> Rows:
        """Set `source` to converted rows, and return them."""
        untrack_each(yielding(rows.values()))
        self.source = rows
        return rows

    def filled(self) -> StoredTable:
        """The private table, ready for statements."""
        if not self.is_filled:
            if self.unbuilt is None:
                self.fill(())
            else:
                self._build(self.unbuilt)
        return self.store

    def fill(self, own: Collection[Key]) -> None:
        """Give the private table the rows under their new keys, except for `own`. Equal keys raise IntegrityError."""
        origin, store, rows = self.origin, self.store, self.rows()

        def convert(some: Rows) -> dict[Key, Row]:
            return without_keys(rekeyed(origin, store, some, None), own)

        if isinstance(rows, dict):
            store.storage.load(convert(rows))
            self._build(filter(None, (store.primary, *store.indexes.values())))
            return
        indexes, store.indexes = store.indexes, {}
        try:
            fill_rekeyed(Builder(), origin, store, rows, convert)
            self._build(indexes.values())
            store.adopt_indexes(indexes)
        finally:  # After a cancellation, the next statement starts again.
            store.indexes = indexes

    def borrow(self, table: Table, made: Dictionary, projection: Projection, lent: Mapping[str, Index | None]) -> None:
        """Make a private table that reads the committed rows, and the entries `lent` to its indexes by name."""

        def add_indexes(store: StoredTable) -> dict[Index, Index]:
            share_history(self.origin, store)
            wanted = [*unique_definitions(table), *with_companions(table, made)]
            store.indexes = {}
            store.adopt_indexes({index.name: empty_index(store, index, made) for index in wanted})
            return {store.indexes[name]: former for name, former in lent.items() if former is not None}

        store = self.store = borrowed_table(table, self.origin, self.snapshot, projection, add_indexes)
        self.source = store.rows_at
        self.unbuilt = [index for name, index in store.indexes.items() if lent.get(name) is None]

    @in_own_context
    def _build(self, indexes: Iterable[Index]) -> None:
        for index in indexes:
            Builder().fill_index(index, None, None, may_fail=False)
        self.is_filled = True
