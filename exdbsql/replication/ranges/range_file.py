"""The file in which a durable node keeps its ranges: a CRC-32, followed by MessagePack.

An empty second file, the *anchor*, never changes. The first file records the anchor's inode number and change time.
Programs that copy files cannot preserve these, so a node recognises a copy of its directory without the cluster.
"""

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final
from zlib import crc32

from exdbsql.engine.log.io_errors import io_error
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.bad_sectors import BadSectors
from exdbsql.schema.files.disk_sync import atomic_write
from exdbsql.schema.types import codec

log = logging.getLogger("exdbsql.cluster")

NAME: Final = "sequence-ranges"
_CHECKSUM_BYTES: Final = 4


class RangeFile:
    """The :class:`~exdbsql.replication.ranges.own_ranges.RangeDisk` in a data directory."""

    def __init__(self, folder: Path, noted: Callable[[Exception], Exception] = lambda error: error) -> None:
        self._path, self._noted = folder / NAME, noted
        self._anchor = self._path.with_suffix(".anchor")

    def read(self) -> tuple[list[Any], bool]:
        """The content, and whether it was copied. A damaged file counts as empty, which only skips values."""
        try:
            with BadSectors().open(self._path) as file:
                data, identity = file.read(), self._identity()
        except FileNotFoundError:
            return [], False
        except OSError as problem:
            raise io_error(self._path, problem) from problem
        body = data[_CHECKSUM_BYTES:]
        if not body or data[:_CHECKSUM_BYTES] != _checksum(body):
            log.warning("%s is damaged; this node needs a quorum to get new sequence ranges", self._path)
            return [], False
        recorded, content = codec.unpack(body)
        if recorded != identity:
            log.warning("%s may be a copy; this node skips half of its remaining sequence values", self._path)
        return content, recorded != identity

    def write(self, content: list[Any]) -> None:
        """Replace the content. Raises OperationalError 53100 or 58030."""
        try:
            body = codec.pack([self._identity(), content])
            with atomic_write(self._path, self._path.with_suffix(".new")) as file:
                file.write(_checksum(body) + body)
        except OSError as problem:
            raise self._noted(io_error(self._path, problem)) from problem

    def _identity(self) -> str:
        if not strict_paths.exists(self._anchor):
            self._anchor.touch(0o600)
        status = self._anchor.stat()
        return f"{status.st_ino} {status.st_ctime_ns}"


def _checksum(body: bytes) -> bytes:
    return crc32(body).to_bytes(_CHECKSUM_BYTES)
