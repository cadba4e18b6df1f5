"""Estimates how long recovery would take to repeat schema changes, which can be short in the log and slow to apply.

The estimate follows from what a change has built. It depends neither on the form of its log record, nor on whether the
work was done ahead of the commit.
"""

from collections.abc import Callable
from time import thread_time
from typing import Final
from weakref import WeakKeyDictionary

from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.model.changed_objects import changed_tables

CHANGE_S: Final = 0.001
"""The time for any schema change, and again for each table that it touches."""
ROW_S: Final = 1e-6
"""The time to load, convert, check or index one row."""

SAMPLE_ROWS: Final = 16
SAMPLE_S: Final = 0.001


class ReplayCost:
    """Follows the schema changes of a database.

    Attributes:
        total_s: the estimate for all changes so far.
    """

    def __init__(self, database: EngineState, saves_disk: Callable[[], bool] = lambda: True) -> None:
        self.total_s = 0.0
        self._database, self._saves_disk = database, saves_disk
        # A `LazyFree` identifies the entries of an index, which another definition may inherit.
        self._row_s = WeakKeyDictionary(
            {index.lazy_free: ROW_S for store in database.tables.values() for index in store.indexes.values()}
        )

    @advisory("estimate the time of a recovery")
    def add(self, before: Definitions) -> None:
        """Add the change that has just replaced `before`. The caller holds the commit lock."""
        database, cost_s = self._database, CHANGE_S
        for old, new in changed_tables(before.dictionary, database.dictionary):
            cost_s += CHANGE_S
            if new is None:
                continue
            store = database.tables[new.name]
            is_kept = old is not None and before.tables[old.name] is store
            if store.is_on_disk or not (is_kept or store.storage.is_converting):  # a check of rows on disk is slow too
                cost_s += store.count() * ROW_S
            for index in store.indexes.values():
                if index.lazy_free not in self._row_s:
                    self._row_s[index.lazy_free] = ROW_S + (
                        _expression_s(index, store) if index.is_computed or index.is_inverted else 0.0
                    )
                    cost_s += store.count() * self._row_s[index.lazy_free]
        self.total_s += cost_s

    @advisory("estimate the time of a recovery", float)
    def load_s(self) -> float:
        """The time to load a checkpoint of the current state, which includes building all indexes."""
        return sum(map(self._table_load_s, self._database.stores()))

    def _table_load_s(self, store: StoredTable) -> float:
        if store.is_on_disk and self._saves_disk():
            return CHANGE_S
        indexes_s = sum(self._row_s.get(index.lazy_free, ROW_S) for index in list(store.indexes.values()))
        return CHANGE_S + store.count() * (ROW_S + indexes_s)


def _expression_s(index: Index, store: StoredTable) -> float:
    """The least time that the index's expressions and terms take for one of a few rows."""
    times: list[float] = []
    for row in store.sample(SAMPLE_ROWS):
        began = thread_time()
        value = index.value_of(row)
        if index.is_inverted and index.holds(value):
            index.new_entries(is_ordered=True).add(value, 0)
        times.append(thread_time() - began)
        if len(times) > 1 and sum(times) > SAMPLE_S:
            break
    return min(times, default=0.0)
