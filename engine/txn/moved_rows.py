"""Finds a row again whose primary key has changed during a lock wait.

A commit stores a new primary key as a deletion and an insert, and does not connect the two. Any row that has changed
since the snapshot is therefore a candidate, and the statement's recheck decides.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection
from functools import cached_property
from typing import Final

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.preemption import yielding

_MOST_TESTS: Final = 100_000
"""After so many rechecks, a candidate that fails is kept only for the row that has all its other columns."""


class MovedRows:
    """The candidates in one table. `is_excluded` tells the keys that the statement may find by itself."""

    def __init__(self, txn: Transaction, store: TableStore, snapshot: int, is_excluded: Callable[[Key], bool]) -> None:
        self._txn, self._store, self._snapshot, self._is_excluded = txn, store, snapshot, is_excluded
        self._tests = 0
        self._failed: dict[str, dict[Key, Row]] = {}

    @cached_property
    def _changed(self) -> dict[Key, Row]:
        """The rows that others have changed, if one of them has a new key."""
        txn, store = self._txn, self._store
        own: Collection[Key] = txn.by_table[store].writes if store in txn.by_table else ()
        keys = [] if store.key_of is None else store.changed_keys(self._snapshot)
        rows = {key: row for key in yielding(keys) if key not in own and (row := store.newest(key))}
        return rows if any(store.get(key, self._snapshot) is None for key in rows) else {}

    @cached_property
    def _rows(self) -> OrderedDict[Key, Row]:
        return OrderedDict(item for item in self._changed.items() if not self._is_excluded(item[0]))

    @cached_property
    def _contents(self) -> set[str]:
        return {*map(self._other_columns, yielding(self._changed.values()))}

    def is_elsewhere(self, key: Key) -> bool:
        """Whether a changed row has the former values of a key. Another row has then probably taken over that key."""
        return self._other_columns(self._store.get(key, self._snapshot) or ()) in self._contents

    def take(self, deleted: Key, qualifies: Callable[[Key, Row], object]) -> tuple[Key, Row] | None:
        """Remove and return the first candidate that qualifies in the place of a deleted row."""
        old = self._store.get(deleted, self._snapshot) if self._failed else None
        twins = self._failed.get(self._other_columns(old), {}) if old else {}
        for key, row in twins.items():
            if qualifies(key, row):
                return key, twins.pop(key)
        for _ in yielding(range(len(self._rows))):
            key, row = self._rows.popitem(last=False)
            if qualifies(key, row):
                return key, row
            self._tests += 1
            kept = self._rows if self._tests <= _MOST_TESTS else self._failed.setdefault(self._other_columns(row), {})
            kept[key] = row
        return None

    def _other_columns(self, row: Row) -> str:
        """Not all values are hashable, so they are compared by their representation."""
        return repr([value for at, value in enumerate(row) if at not in self._store.definition.key_positions])
