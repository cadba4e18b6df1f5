"""Builds rows and index entries on disk (:mod:`exdbsql.engine.mvcc.builds.build`).

The first pass streams over pinned rows. Its result is in new key spaces, which vanish unless a table adopts them. An index
needs no former values, because older snapshots derive those from the row versions.

A move or a bulk commit of the table restarts its builds.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterator, Mapping
from typing import Any, cast

from exdbsql.engine.mvcc.base.derived_rows import Rows
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import Build, Delta, Source
from exdbsql.engine.mvcc.builds.slices import row_slices
from exdbsql.engine.mvcc.builds.table_build import Conversion, RowsBuild
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.pinned_rows import PinnedRows
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.encoding.entry_keys import entry_keys
from exdbsql.engine.mvcc.spill.value_check import ValueCheck
from exdbsql.engine.mvcc.tables.entries_build import EntriesBuild
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.jobs import step_ranges
from exdbsql.schema.threads.steps import Steps


class _DiskBuild(Build):
    """Pins the rows when a pass begins, and reads them in its steps."""

    def _first_pass(self) -> Steps[None]:
        rows = self.source.rows_at()
        self.total = len(rows)
        return self._add(rows)

    def _capture(self, former: Mapping[Key, Row | None]) -> Steps[None]:
        return self._read_changes(former, self.source.rows_at())

    def _read_changes(self, former: Mapping[Key, Row | None], pinned: Rows) -> Steps[None]:
        keys, present = list(former), {}
        for part in step_ranges(len(keys)):
            present.update({key: pinned.get(key) for key in keys[part]})
            yield 0
        yield from self._later_pass(Delta.between(former, present), keys)

    @abstractmethod
    def _add(self, new: Rows) -> Steps[None]:
        """Add rows of the source to the result."""


class DiskTableBuild(_DiskBuild, RowsBuild):
    """Converted rows for `store`. They are the source of its index builds."""

    def __init__(self, store: DiskRows, source: Source, conversion: Conversion) -> None:
        super().__init__(source, conversion)
        self._contents = Contents(store.table, store.disk)

    def rows_at(self) -> Rows:
        """See `Source`."""
        return PinnedRows(self._contents, NEWEST, {})

    def followed(self) -> Any:
        return self._contents

    def hand_over(self, table: StoredTable) -> None:
        """Give the rows to a table. The tables of an online build and of the commit share no set of indexes."""
        cast(DiskRows, table.storage)._adopt_contents(self._contents._copy(self._contents.rows, {}))

    def _later_pass(self, delta: Delta, changed: list[Key]) -> Steps[None]:
        for keys, rows in row_slices(delta.old):
            removed = dict.fromkeys(keys if self._conversion.keeps_keys else self._converted(keys, rows))
            self._journals.note(removed)
            self._contents.fill(removed, ())
            yield 0
        yield from self._add(delta.new)

    def _add(self, new: Rows) -> Steps[None]:
        for keys, rows in row_slices(new):
            added = self._converted(keys, rows)
            self._journals.note(added)
            if replaced := self._contents.fill(added, ()):
                raise self._conversion.duplicate(replaced[0])
            yield len(keys)


class DiskIndexBuild(_DiskBuild, EntriesBuild):
    """The entries of a secondary index of `store`."""

    def __init__(
        self, store: DiskRows, index: Index, source: Source, duplicate: Callable[[Any], Error] | None, may_fail: bool
    ) -> None:
        super().__init__(source, index, duplicate, may_fail=may_fail)
        self.space, self._encode = store.disk.new_space(), store._contents.encode
        self._check = ValueCheck(index, store.disk)

    def hand_over(self, index: Index) -> None:
        """Give the result to an index. A live table gets nothing from an online build, which holds no lock."""
        if self._journal is None or index.store is not self.source:
            cast(DiskRows, index.store.storage)._contents.spaces[index] = self.space
        super().hand_over(index)

    def _later_pass(self, delta: Delta, changed: list[Key]) -> Steps[None]:
        for keys, rows in row_slices(delta.old):
            values = list(map(self._index.value_of, rows))
            self._check.remove(keys, values)
            self.space.write((entry, None) for entry, _ in self._entries(keys, rows, values))
            yield 0
        yield from self._add(delta.new)

    def _add(self, new: Rows) -> Steps[None]:
        for keys, rows in row_slices(new):
            values = list(map(self._index.verify if self._may_fail else self._index.stored_value_of, rows))
            self._check.add(keys, values, self._refuse)
            self.space.write(self._entries(keys, rows, values))
            yield len(keys)

    def _entries(self, keys: list[Key], rows: list[Row], values: list[Any]) -> Iterator[tuple[bytes, bytes]]:
        index, value = self._index, None

        def known_value(row: Row) -> Any:
            return value

        for stored_key, row, value in zip(map(self._encode, keys), rows, values, strict=True):  # noqa: B007  # `known_value` reads it
            for entry in entry_keys(index, stored_key, row, known_value):
                yield entry, stored_key
