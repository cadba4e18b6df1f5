"""The base class of index builds."""

from collections.abc import Callable
from typing import Any

from exdbsql.engine.mvcc.builds.build import Build, Source
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.errors import Error


class EntriesBuild(Build):
    """What the builds of an index in memory and on disk have in common.

    Args:
        source: the rows.
        index: supplies the values and their order. It is not changed.
        duplicate: returns the error for a value that several rows have in a unique index, or for a pair of values
            that an EXCLUDE constraint forbids. None accepts them.
        may_fail: whether an expression that fails for a row is an error. Otherwise the row stays outside.
            An index that `may_have_conflicts` then also accepts duplicates. A functional one sets `has_conflicts`.
    """

    def __init__(
        self, source: Source, index: Index, duplicate: Callable[[Any], Error] | None, *, may_fail: bool
    ) -> None:
        super().__init__(source)
        self._index = index
        self._duplicate = duplicate
        self._may_fail = may_fail
        self.has_conflicts = False

    def continues_as(self, fresh: Build) -> bool:
        """A build that has verified its rows can stand for one that need not."""
        assert isinstance(fresh, EntriesBuild)
        if fresh._may_fail and not self._may_fail and (self._index.is_computed or self._index.may_have_conflicts):
            return False
        self._may_fail = fresh._may_fail
        return True

    def hand_over(self, index: Index) -> None:
        """Tell an index with the same definition that its expression has failed. A subclass adds the entries."""
        if isinstance(index, ComputedIndex) and isinstance(self._index, ComputedIndex) and self._index.failure:
            index.failure, index.is_usable = self._index.failure, False
            index.warnings = self._index.warnings
            index.warn_of_failure()

    def _refuse(self, value: Any) -> None:
        index = self._index
        if self._duplicate is None:
            return
        if self._may_fail or not index.may_have_conflicts:
            raise self._duplicate(value)
        self.has_conflicts = index.is_functional
