"""Finds the key ranges whose compaction would free much space.

RocksDB compacts files as new data arrives. Deleted data would thus keep its space while little is written.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.disk.rocks import TableFile
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

WORTH_BYTES: Final = 1 << 20
"""Less garbage in a range is left to RocksDB."""

_DELETED_SHARE: Final = 0.2
_REWRITTEN_PER_FREED: Final = 100


@lazy_dataclass()
class Usage:
    """What has been written to a range of keys.

    Attributes:
        keys, size: upper bounds of its values and their bytes.
        deletions: the keys that were deleted since its last compaction.
        is_dropped: the whole range has been deleted.
        unchecked_bytes: written since the last test for free space.
    """

    start: bytes
    stop: bytes
    keys: int = 0
    size: int = 0
    deletions: int = 0
    is_dropped: bool = False
    unchecked_bytes: int = 0

    def add(self, keys: int, size: int, deletions: int) -> None:
        """Count written values, bytes and deletions."""
        self.keys += keys
        self.size += size
        self.deletions += deletions

    def _overlapping(self, files: Sequence[TableFile]) -> list[TableFile]:
        return [file for file in files if file.first_key < self.stop and file.last_key >= self.start]

    def rewritten_bytes(self, files: Sequence[TableFile]) -> int:
        """Estimate what a compaction of the range writes."""
        return sum(
            file.size
            for file in self._overlapping(files)
            if not self.is_dropped or file.first_key < self.start or file.last_key > self.stop
        )

    def is_worth_compacting(self, files: Sequence[TableFile]) -> bool:
        """Whether the garbage justifies a rewrite of the files that overlap the range."""
        files = self._overlapping(files)
        file_bytes = sum(file.size for file in files)
        values = sum(self.keys if file.values is None else file.values for file in files)
        share = 1 if self.is_dropped else min(1, self.deletions / max(1, min(self.keys, values)))
        garbage = share * min(self.size, file_bytes)
        return share >= _DELETED_SHARE and garbage >= max(WORTH_BYTES, file_bytes / _REWRITTEN_PER_FREED)
