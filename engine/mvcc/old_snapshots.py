"""Decides when a snapshot is old, so that the tables on disk end their generations (:mod:`.disk.generations`)."""

from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.base.snapshots import SnapshotRegistry
from exdbsql.engine.mvcc.disk.generations import drop_unread
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.tables.table import StoredTable

REVIEW_BYTES: Final = 1 << 20
"""A review is due when commits have replaced rows of this size."""

OLD_REVIEWS: Final = 3
"""A snapshot is old when it has been open during so many reviews."""

PINNED_BYTES: Final = 3 << 20
MOST_POSTPONEMENTS: Final = 4
"""A frozen key space keeps the memtables of its moment. If they are larger, a few reviews wait for a flush."""


class OldSnapshots:
    """The reviews of one database. They need the commit lock."""

    def __init__(self, disk: Disk, snapshots: SnapshotRegistry) -> None:
        self._disk, self._snapshots = disk, snapshots
        self._reviewed = deque([0], maxlen=OLD_REVIEWS)
        self._postponements = 0

    @property
    def is_due(self) -> bool:
        """Whether to call `review`."""
        return self._disk.replaced_bytes >= REVIEW_BYTES

    def review(self, stores: Iterable[StoredTable], version: int) -> None:
        """Bound the old rows in memory. `version` is the database's, and no commit to the stores is under way."""
        if (readers := self._snapshots.readers(version)) is None:
            return
        self._disk.replaced_bytes = 0
        self._reviewed.append(version)
        due = []
        with suppress(DiskError):  # The versions stay, and the next write reports it.
            for table in stores:
                if isinstance(store := table.storage, DiskStore) and not table.is_obsolete:
                    drop_unread(contents := store._contents, readers)
                    floor = readers.floor_from(contents.begin)
                    if floor < min(self._reviewed[0], contents.versions.latest) and contents.versions.chains:
                        due.append(store)
            if due:
                self._end_generations(due)

    def _end_generations(self, stores: list[DiskStore]) -> None:
        if self._postponements < MOST_POSTPONEMENTS and self._disk.unflushed_bytes() > PINNED_BYTES:
            self._postponements += 1
        else:
            self._postponements = 0
            for store in stores:
                store.end_generation()
        self._disk.rocks.memtables.begin_flush()  # A pinned memtable then stops growing.
