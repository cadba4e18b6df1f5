"""Joins the parts of large commits to their commit records, while a log is read (:mod:`exdbsql.engine.log.redo`)."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from exdbsql.engine.disk.binding import HAS_ROCKSDB
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.record_file import RecordFile
from exdbsql.engine.log.redo import SPILLED
from exdbsql.engine.mvcc.spill.memory_spaces import MEMORY
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

_CHANGES_AT: Final = {"rows": 2, "resolved": 3, "prepared": 3}


@lazy_dataclass()
class Parts:
    """The parts of one change, and the number of writes that its commit record states."""

    disk: Disk
    parts: Iterable[bytes]
    expected: int
    _writes: SpilledWrites | None = None

    def writes(self, store: StoredTable | None) -> SpilledWrites:
        """Return the writes, for their table if it exists already. Raises ValueError if some are missing."""
        if self._writes is None:
            self._writes = SpilledWrites(self.disk if HAS_ROCKSDB else MEMORY, store)
            for part in self.parts:
                self._writes.add_part(part)
            self.parts = ()
        if len(self._writes) != self.expected:
            raise ValueError(f"its parts have {len(self._writes)} of {self.expected} rows")
        return self._writes


class LoggedParts:
    """The parts that no commit record has claimed yet. They wait in temporary files."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._files: dict[int, RecordFile] = {}

    def clear(self) -> None:
        """Drop the parts of the commits that never happened."""
        self._files.clear()

    def join(self, record: Sequence[Any]) -> Sequence[Any] | None:
        """Keep a part and return None, or return the record with `Parts` in each spilled change."""
        if record[0] == "spill":
            _, _, number, is_first, part = record
            if is_first or number not in self._files:
                self._files[number] = RecordFile(self._disk)
            self._files[number].append(part)
            return None
        if (at := _CHANGES_AT.get(record[0])) is None or not self._files:
            return record
        changes = [
            (table_id, keys, Parts(self._disk, self._files.pop(rows[0], ()), rows[1]) if keys == SPILLED else rows)
            for table_id, keys, rows in record[at]
        ]
        return (*record[:at], changes, *record[at + 1 :])
