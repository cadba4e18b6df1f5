"""Reads a node's rows of a table by key range, for a client that combines the segments of all nodes.

A range is half-open, and None is no bound. The key of a table without a primary key is its row id.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import islice
from time import sleep
from typing import Any, Final, NamedTuple

from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.exchange import Exchange
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.reading.index_scan import scan
from exdbsql.engine.txn.reading.reads import NEWEST_READS
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.threads.preemption import give_way, yielding

_POLL_S: Final = 0.01


class RangeRows(NamedTuple):
    """The rows of a range at one instant. `dots` and `knowledge` are empty unless the table is DISTRIBUTED."""

    keys: Sequence[Key]
    rows: Sequence[Row]
    dots: Sequence[Dot]
    knowledge: Knowledge


def altered(name: str) -> ConflictError:
    """The error for a table whose definition is not the one that the client has planned with."""
    return ConflictError(f"table {bare_name(name)} was altered while its segments were read", hint="Read it again.")


class KeyRanges:
    """The key ranges of one table."""

    def __init__(self, database: EngineState, exchange: Exchange, store: StoredTable) -> None:
        self._database = database
        self._exchange = exchange
        self._store = store

    def _locked[T](self, read: Callable[[], T]) -> T:
        """Read under the commit lock, while no exchange is partly installed. Dots have no older versions."""
        while True:
            with self._database.commit_lock:
                if self._store.is_obsolete:
                    raise altered(self._store.name)
                if not self._exchange.is_installing:
                    return read()
            sleep(_POLL_S)
            give_way()

    def sample_keys(self, step: int) -> list[Key]:
        """Every `step`th key, in order. Commits may run meanwhile."""
        store = self._store
        if store.primary is None:
            rows = store.rows_at()  # on disk, they come in the order of their ids
            ids = (key for key in yielding(rows) if type(key) is int)
            return list(islice(sorted(ids) if isinstance(rows, dict) else ids, step, None, step))
        reader = self._locked(partial(self._database.begin, read_only=True))
        try:
            return list(map(store.primary.value_of, islice(reader.range(store), step, None, step)))
        finally:
            reader.end()

    def read_range(self, low: Any, high: Any) -> RangeRows:
        """The newest committed rows of a range."""
        store = self._store
        if store.primary is not None:
            index, (start, stop) = store.primary, store.primary.order.bounds(low, high, True, False)
            return self._locked(lambda: _with_dots(store, scan(NEWEST_READS, index, start, stop, False, True)))
        if (on_disk := self._locked(partial(_read_on_disk, store, low, high))) is not None:
            return on_disk

        def with_changed_rows() -> RangeRows:
            found.update(dict.fromkeys(_ids_between(store.changed_keys(reader.snapshot), low, high)))
            return _with_dots(store, zip(found, store.get_many(found), strict=True))

        # The snapshot makes the store record the rows that the search without the lock may miss.
        reader = self._database.begin(read_only=True)
        try:
            is_dense = low is not None and high is not None and high - low <= store.count()
            found = dict.fromkeys(range(low, high) if is_dense else _ids_between(store.rows_at(), low, high))
            return self._locked(with_changed_rows)
        finally:
            reader.end()

    def changes_unknown_to(
        self, keys: Sequence[Key], other: Knowledge
    ) -> tuple[list[tuple[int, tuple[int, int], bool]], Knowledge]:
        """The rows and tombstones of these keys that another node may not hold, and this node's knowledge.

        Each has its position, its dot, and whether the other node's filters have kept it from seeing that row.
        """
        store = self._store
        theirs = Causality(-1, other, partial(self._exchange.compile_filter, store))

        def read() -> tuple[list[tuple[int, tuple[int, int], bool]], Knowledge]:
            if (dots := store.distributed) is None:
                return [], Knowledge()
            found = {at: dot for at, dot in enumerate(dots.get_many(keys)) if dot is not None and dot not in other.held}
            rows = zip(found.items(), store.get_many([keys[at] for at in found]), strict=True)
            changes = [(at, dot[:2], row is not None and not theirs.has_seen(dot, row)) for (at, dot), row in rows]
            return changes, dots.knowledge

        return self._locked(read)


def _read_on_disk(store: StoredTable, low: int | None, high: int | None) -> RangeRows | None:
    return None if (items := store.storage.items_between(low, high)) is None else _with_dots(store, items)


def _ids_between(ids: Iterable[Any], low: int | None, high: int | None) -> list[Key]:
    """A row from before its table's primary key was dropped has a tuple as its id. It belongs to the first range."""
    first, end = low or 0, high or float("inf")
    return [key for key in ids if (first <= key < end if type(key) is int else low is None)]


def _with_dots(store: StoredTable, items: Iterable[tuple[Key, Row | None]]) -> RangeRows:
    found = {key: row for key, row in items if row is not None}
    keys, rows, dots = list(found), list(found.values()), store.distributed
    if dots is None:
        return RangeRows(keys, rows, (), Knowledge())
    return RangeRows(keys, rows, [dot[:2] for dot in dots.get_many(keys) if dot], dots.knowledge)
