"""The optional part of the storage interface (:mod:`.storage`). The defaults are correct for every store.

A *short read* returns None to select the general operation, and must do so if the table has changed since the snapshot.
`own` is `View.by_table`. With the `prefix` of a group (see `Index.split`), bounds apply to the other columns. With
`ALL_GROUPS`, they apply to whole entries.

A *cache* holds lists that readers share and must not modify. `room` is the number of bytes that it may add, or None.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.base.batches import LARGEST_BATCH
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index

SHORT_RANGE: Final = 128
"""The greatest limit of a short read."""


class FilteredColumns(frozenset[int]):
    """The columns of a table scan, which may omit the rows that fail a filter.

    Attributes:
        tested: the columns that the filter reads.
        select: returns the rows that pass. It has no effects and cannot fail.
    """

    tested: frozenset[int]
    select: Callable[[list[Row]], list[Row]]

    def where(self, tested: frozenset[int], select: Callable[[list[Row]], list[Row]]) -> FilteredColumns:
        """Return a copy with a filter."""
        made = FilteredColumns(self)
        made.tested, made.select = tested, select
        return made


class Shortcuts(Protocol):
    """Short reads and caches."""

    __slots__ = ()

    def batch_rows(self) -> int:
        """How many rows a reader should fetch at a time, at most."""
        return LARGEST_BATCH

    def scan_short(self, offset: int, limit: int, snapshot: int) -> dict[Key, Row] | None:
        """Return some of the first committed rows, in the order of `Storage.rows_at`."""
        return None

    def first_keys(self, count: int) -> list[Key] | None:
        """Return the first keys that an open snapshot may see, in the order of `Storage.rows_at`. They may repeat."""
        return None

    def read_short(
        self, index: Index, prefix: Any, near: Bound, far: Bound, reverse: bool, limit: int, snapshot: int, own: Any
    ) -> list[Row] | None:
        """Return the first `limit` rows from `near` towards `far`."""
        return None

    def read_group(
        self, index: Index, values: Row, reverse: bool, limit: int | None, snapshot: int, own: Any
    ) -> list[Row] | None:
        """Return the first `limit` rows of the group with these leading values."""
        return None

    def seek_short(self, index: Index, value: Any, limit: int, snapshot: int, own: Any) -> list[Row] | None:
        """Return `limit` rows with a value in a secondary index, or all if there are fewer."""
        return None

    def count_short(self, index: Index, prefix: Any, start: Bound, stop: Bound, snapshot: int, own: Any) -> int | None:
        """Count the rows of a range."""
        return None

    def read_columns(
        self, view: Any, index: Index, near: Bound, far: Bound, reverse: bool, with_keys: bool, columns: frozenset[int]
    ) -> Iterable[Any] | None:
        """Return all that `Storage.read_range` would read, at any snapshot. Values outside `columns` may be None."""
        return None

    def list_keys(self, index: Index | None, start: Bound, stop: Bound, snapshot: int) -> list[Key] | None:
        """Return the committed keys of a range, or those of the table, in any order."""
        return None

    def cached_columns(
        self, snapshot: int, positions: Sequence[int], writes: Mapping[Key, Row | None] | None, room: int | None
    ) -> list[list[Any]] | None:
        """Return columns of the rows of `Storage.rows_at`, or None. The position `ROWS` stands for whole rows."""
        return None

    def cached_integers(
        self, position: int, values: list[Any], scale: int, room: int | None = None
    ) -> list[int] | None:
        """Return a numeric list from `cached_columns` as scaled integers, or None."""
        return None

    def cached(self, key: Hashable, make: Callable[[], Any]) -> Any:
        """Return the result of `make`, which is valid at every version and has a method ``size``."""
        return make()

    def has_cached_rows(self) -> bool:
        """Whether the list of the newest rows is ready."""
        return False

    def cache_size(self) -> int:
        """Estimate the bytes of the caches."""
        return 0
