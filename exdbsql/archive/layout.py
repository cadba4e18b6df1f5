"""The names and the format of an archive's objects.

::

    backups/TIMELINE.NODE.SERIES/TIME_POINT.backup     an ordinary backup of the state at POINT, taken at TIME
    commits/TIMELINE.NODE.SERIES/DAY/HOUR/POINT        the commits after POINT

A *timeline* is the life of one cluster or standalone database. A *series* is a stretch of one node's history without a
gap, and begins with a backup. Each object of commits tells the point at its end, and so names the next object.

Two copies of a data directory therefore compete for one name, and the loser begins a new series. Even if a store lets
one replace the other's object, no reader can pass from the commits of one copy to those of the other.
"""

import gzip
import hashlib
import re
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import chain
from pathlib import Path
from struct import Struct
from tempfile import SpooledTemporaryFile, gettempdir
from typing import IO, Final, NamedTuple

from exdbsql.backup.files import BLOCK_BYTES, file_errors
from exdbsql.backup.stores import ObjectStore, spooled
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED

NEVER: Final = 1 << 63
SALT_BYTES: Final = 16
"""Secret bytes precede the commits. Otherwise, the digest of an encrypted object would confirm guesses of its rows."""
_MAGIC: Final = b"exdbsql commits1"
_HEAD: Final = Struct(">16s3Q32s")
"""The magic, the point at the end, and a digest. A writer can read it without a secret key. Then gzip data follows."""
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_TIME: Final = r"(\d{8}T\d{6}\.\d{6}Z)"
_POINT: Final = rf"{_TIME}-(\d{{16}})-(\d{{19}})"
_BACKUP: Final = re.compile(rf"backups/([cs][0-9a-f]{{16}})\.(\d+)\.([0-9a-f]{{8}})/{_TIME}_{_POINT}\.backup")


def as_time(time_us: int) -> datetime:
    """Convert microseconds since the epoch."""
    return _EPOCH + timedelta(microseconds=time_us)


def as_microseconds(time: datetime) -> int:
    """The inverse of `as_time`. A time without a zone is local."""
    return (time.astimezone(UTC) - _EPOCH) // timedelta(microseconds=1)


def shown(time_us: int) -> str:
    """A time as ``--to`` accepts it."""
    return f"{as_time(time_us):%Y-%m-%d %H:%M:%S.%f}+00"


def _stamp(time_us: int) -> str:
    return f"{as_time(time_us):%Y%m%dT%H%M%S.%fZ}"


class Point(NamedTuple):
    """The time and the position of a commit. No field decreases within a series."""

    time_us: int
    entry: int
    serial: int

    @property
    def number(self) -> int:
        """Grows with each commit of a series."""
        return self.entry + self.serial

    def __str__(self) -> str:
        return f"{_stamp(self.time_us)}-{self.entry:016d}-{self.serial:019d}"


def _point(time: str, entry: str = "0", serial: str = "0") -> Point:
    return Point(as_microseconds(datetime.fromisoformat(time)), int(entry), int(serial))


class Base(NamedTuple):
    """A backup in a series. The node had no commit between `point` and the time at which it was taken.

    If the clock was set back, the last commits can be later than the time of `point`, and `taken_us` can be before it.
    """

    point: Point
    taken_us: int


@dataclass(eq=False)
class Series:
    """The objects of a series. `bases` are its backups, oldest first."""

    store: ObjectStore
    timeline: str
    node: int
    id: str
    bases: list[Base] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.timeline}.{self.node}.{self.id}"

    @property
    def in_cluster(self) -> bool:
        """Whether other series of the timeline can have the same replicated commits."""
        return self.timeline.startswith("c")

    @property
    def start_us(self) -> int:
        """The first time that it covers."""
        return min(self.bases[0].point.time_us, self.bases[0].taken_us)

    def progress(self, point: Point) -> int:
        """Orders the points of all series of the timeline, whatever the clocks said."""
        return point.entry if self.in_cluster else point.number

    def backup_name(self, base: Base) -> str:
        """The name of a backup."""
        return f"backups/{self}/{_stamp(base.taken_us)}_{base.point}.backup"

    def name(self, start: Point) -> str:
        """The name of the commits after a point."""
        return f"commits/{self}/{as_time(start.time_us):%Y%m%d/%H}/{start}"

    def starts(self, first: Point) -> Iterator[Point]:
        """List the points at which objects begin, from `first` on."""
        return (start for start, _ in self.sizes(first))

    def sizes(self, first: Point) -> Iterator[tuple[Point, int]]:
        """Like `starts`, with the size of each object."""
        for name, size in self.store.sizes(f"commits/{self}", self.name(first)[:-1]):
            with suppress(ValueError):
                if (found := re.search(rf"/{_POINT}$", name)) and (start := _point(*found.groups())) >= first:
                    yield start, size

    def head(self, start: Point, end: Point, blocks: Iterable[bytes]) -> bytes:
        """The beginning of the object with these commits."""
        digest = hashlib.sha256(repr((str(self), *start, *end)).encode())
        for block in blocks:
            digest.update(block)
        return _HEAD.pack(_MAGIC, *end, digest.digest())

    def put(self, start: Point, head: bytes, blocks: Iterable[bytes]) -> int:
        """Create an object and return its size, or raise 58P02 if it exists."""
        return self.store.put(self.name(start), _compressed(blocks), create=True, head=head)

    def get(self, start: Point) -> tuple[Point, bytes, Iterator[bytes]]:
        """Return an object's end, its head and its other bytes. None of them is checked yet."""
        chunks = self.store.stream(self.name(start))
        data = next(chunks, b"")
        head = data[: _HEAD.size].ljust(_HEAD.size, b"\0")
        return Point(*_HEAD.unpack(head)[1:4]), head, chain([data[_HEAD.size :]], chunks)

    @contextmanager
    def open(self, start: Point) -> Iterator[tuple[IO[bytes], Point]]:
        """Yield the salt and the commits as a file, and their end. Damage raises XX001 before any commit is read."""
        name, (end, head, rest) = self.store.describe(self.name(start)), self.get(start)
        with SpooledTemporaryFile(8 * BLOCK_BYTES) as file:
            with spooled(name, rest, self.store.keys) as packed, file_errors(Path(gettempdir())):
                is_intact = False
                with suppress(gzip.BadGzipFile, EOFError, zlib.error):
                    is_intact = self.head(start, end, _unpacked_into(file, packed)) == head
            if not is_intact:
                cause = ": its checksum does not match" if head.startswith(_MAGIC) else ", or from a later release"
                raise OperationalError(f"{name} is damaged{cause}", sqlstate=DATA_CORRUPTED)
            yield file, end


def _compressed(blocks: Iterable[bytes]) -> Iterator[bytes]:
    compressor = zlib.compressobj(1, wbits=31)
    yield from map(compressor.compress, blocks)
    yield compressor.flush()


def _unpacked_into(file: IO[bytes], packed: IO[bytes]) -> Iterator[bytes]:
    with gzip.GzipFile(fileobj=packed, mode="rb") as reader:
        while block := reader.read(BLOCK_BYTES):
            file.write(block)
            yield block


def list_series(store: ObjectStore) -> list[Series]:
    """All series of an archive, oldest first. Objects with other names are ignored."""
    found: dict[str, Series] = {}
    for name in store.list("backups"):
        if parts := _BACKUP.fullmatch(name):
            timeline, node, series_id, taken, *point = parts.groups()
            with suppress(ValueError):
                base, new = Base(_point(*point), _point(taken).time_us), Series(store, timeline, int(node), series_id)
                found.setdefault(str(new), new).bases.append(base)
    for series in found.values():
        series.bases.sort()  # The clock may have been set back.
    return sorted(found.values(), key=_age)


def _age(series: Series) -> tuple[int, int]:
    """The numbers of a standalone database start from its clock, and grow even if that is set back."""
    point, taken_us = series.bases[0]
    return max(point.time_us, taken_us) if series.in_cluster else point.number, taken_us
