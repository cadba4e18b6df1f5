"""A sequence of rows in an anonymous temporary file, which ends with its last reference or with the process.

The file has blocks of pickled rows, because intermediate values such as sort keys have no SQL type. Only the object that
wrote a block reads it, and it keeps the block's checksum in memory.
"""

import pickle
from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from io import BytesIO
from itertools import chain, islice
from tempfile import TemporaryFile
from typing import Any, Final
from weakref import finalize
from zlib import crc32

from exdbsql.engine.query.runtime.spilling.work_area import WorkArea
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.faults import file_sqlstate
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.values.record import Record

_PAGE_BYTES: Final = 2**18
_REDUCERS: Final[dict[type, Any]] = {Record: lambda record: (Record, (record.values, record.shape))}
"""A record's own pickled form omits its collations."""


class RowFile(Sequence[Any]):
    """Rows that are appended block by block. Methods raise 53100 if the disk is full, and 58030 after other faults."""

    def __init__(self, area: WorkArea, rows: Iterable[Any] = ()) -> None:
        try:
            self._file = TemporaryFile(buffering=0, dir=area.folder)  # noqa: SIM115  # closed by the finalizer
        except OSError as problem:
            raise area.noted(_error(problem)) from None
        finalize(self, self._file.close)
        self._area, self._usage = area, area.track_file()
        self._offsets, self._first_rows, self._checksums = array("Q", [0]), array("Q", [0]), array("I")
        self._last_read: tuple[int, list[Any]] = -1, []
        self.extend(rows)

    def __len__(self) -> int:
        return self._first_rows[-1]

    def __iter__(self) -> Iterator[Any]:
        return self.rows(range(self.block_count))

    def __getitem__(self, at: Any) -> Any:
        wanted = range(len(self))[at]
        return self._row(wanted) if isinstance(wanted, int) else list(map(self._row, wanted))

    def _row(self, position: int) -> Any:
        number = bisect_right(self._first_rows, position) - 1
        return self.block(number)[position - self._first_rows[number]]

    @property
    def block_count(self) -> int:
        """The number of blocks."""
        return len(self._checksums)

    def append(self, rows: list[Any]) -> None:
        """Write some rows as one block."""
        pickler = pickle.Pickler(buffer := BytesIO(), pickle.HIGHEST_PROTOCOL)
        pickler.dispatch_table = _REDUCERS
        pickler.dump(rows)
        rest = data = memoryview(buffer.getvalue())
        if self._area.keep_reserve is not None:
            self._area.keep_reserve(len(data))
        try:
            self._file.seek(self._offsets[-1])
            while rest:
                rest = rest[self._file.write(rest) :]
        except OSError as problem:
            raise self._area.noted(_error(problem)) from None
        self._usage.grow(len(data))
        self._offsets.append(self._offsets[-1] + len(data))
        self._first_rows.append(len(self) + len(rows))
        self._checksums.append(crc32(data))

    def extend(self, rows: Iterable[Any]) -> None:
        """Write any number of rows."""
        for chunk, _ in self._area.chunks(rows):
            self.append(chunk)

    def mapped(self, function: Callable[[Any], Any]) -> RowFile:
        """A new file with the results of a function."""
        return RowFile(self._area, map(function, self))

    def block(self, number: int) -> list[Any]:
        """The rows of a block, which the caller must not modify. This is a yield point."""
        if number != self._last_read[0]:
            if preempted:
                give_way()
            try:
                self._file.seek(self._offsets[number])
                data = self._file.read(self._offsets[number + 1] - self._offsets[number])
            except OSError as problem:
                raise self._area.noted(_error(problem)) from None
            if crc32(data) != self._checksums[number]:
                raise self._area.noted(
                    OperationalError("a temporary file of the query is damaged", sqlstate=sqlstate.DATA_CORRUPTED)
                )
            self._last_read = number, pickle.loads(data)
        return self._last_read[1]

    def rows(self, blocks: range) -> Iterator[Any]:
        """The rows of some blocks."""
        return chain.from_iterable(map(self.block, blocks))

    def page(self, start: int) -> list[Any]:
        """A bounded number of rows from a position on. The list is empty only at the end."""
        first = bisect_right(self._first_rows, start) - 1
        end = min(bisect_right(self._offsets, self._offsets[first] + _PAGE_BYTES), self.block_count)
        return list(islice(self.rows(range(first, end)), start - self._first_rows[first], None))


def buffered(area: WorkArea, rows: Iterable[Any]) -> list[Any] | RowFile:
    """Read all rows now, for any number of later passes."""
    return rows if isinstance(rows := area.fill(rows), list) else RowFile(area, rows)


def _error(problem: OSError) -> OperationalError:
    state = file_sqlstate(problem)
    return OperationalError(f"could not use a temporary file for the query: {problem.strerror}", sqlstate=state)
