"""Holds a node's own log records from the time when recovery reads them until their turn among the entries."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from exdbsql.cluster.core.spool import IndexedSpool
from exdbsql.cluster.replica.file_spool import FileSpool
from exdbsql.engine.log.redo import read

HELD_BYTES: Final = 40 << 20
"""Larger queues move to a temporary file."""


class RecordQueue:
    """A queue that is filled first and emptied afterwards.

    Attributes:
        total, taken: the numbers of records.
        position: the highest log position of a record.
    """

    def __init__(self, temporary_folder: Path) -> None:
        self.total = self.taken = self.position = self._size = 0
        self._folder = temporary_folder
        self._records: IndexedSpool = []
        self._first: Sequence[Any] | None = None

    def append(self, position: int, packed: bytes) -> None:
        """Add a record that follows the entry at `position`."""
        self._records.append(packed)
        self.total, self.position = self.total + 1, max(self.position, position)
        self._size += len(packed)
        if self._size > HELD_BYTES and isinstance(held := self._records, list):
            self._records = FileSpool(self._folder)
            for record in held:
                self._records.append(record)

    def take_before(self, index: int) -> Sequence[Any] | None:
        """Return the next record, decoded, if it precedes the entry at `index`."""
        if self.taken == self.total:
            self._records = []
            return None
        record = self._first = self._first or read(self._records[self.taken])
        if record[1] >= index:
            return None
        self.taken, self._first = self.taken + 1, None
        return record
