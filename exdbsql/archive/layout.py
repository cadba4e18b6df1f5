"""The names and the format of an archive's objects.

::

    backups/TIMELINE.NODE.SERIES/TIME_POINT.backup     an ordinary backup of the state at POINT, taken at TIME
    commits/TIMELINE.NODE.SERIES/DAY/HOUR/POINT        the commits after POINT

A *timeline* is the life of one cluster or standalone database. A *series* is a stretch of one node's history without a
gap, and begins with a backup. Each object of commits tells the point at its end, and so names the next object.

Two writers never replace or mix their objects:

1. Nodes have separate series, so a change of the leader does not matter. A restored database has a new timeline.
2. That leaves copies of a data directory, which continue one series. With conditional writes they compete for the next
   name, and the loser begins a new series. Even if a store lets one replace the other's object, as S3 does for an upload
   in parts, no reader can pass from the commits of one copy to those of the other.
3. Without conditional writes, only the start of a node that began the series uses the names above. Each later start is
   a `Writer` with a random ID. It stores a marker, then saves the ID in its directory, and then uses its own names::

    backups/TIMELINE.NODE.SERIES/START.WRITER.after-PARENT      the empty marker: WRITER follows PARENT at START
    commits/TIMELINE.NODE.SERIES/DAY/HOUR/START.WRITER/POINT
    backups/TIMELINE.NODE.SERIES/TIME_POINT.WRITER.backup       WRITER has stored the commits that end at POINT

   The writers form a tree. A *branch* is a path in it, and takes from each writer only the objects before the next
   one's START. Readers follow one branch, and report a *fork* if two differ (:mod:`exdbsql.archive.forks`).
4. A writer repeats a failed upload with the same commits, so a request that arrives late changes nothing.
"""

import gzip
import hashlib
import re
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import chain
from operator import attrgetter
from pathlib import Path
from struct import Struct
from tempfile import SpooledTemporaryFile, gettempdir
from typing import IO, Final, NamedTuple, Self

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
_ID: Final = "[0-9a-f]{8}"
_SERIES: Final = re.compile(rf"backups/([cs][0-9a-f]{{16}})\.(\d+)\.({_ID})/(.*)")
_BACKUP: Final = re.compile(rf"{_TIME}_{_POINT}(?:\.{_ID})?\.backup")
_MARKER: Final = re.compile(rf"{_POINT}\.({_ID})\.after-({_ID})")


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


class Writer(NamedTuple):
    """A start of a node that continues a series at `start`. The writer that began the series has the series' ID."""

    start: Point
    id: str
    parent: str


@dataclass(eq=False)
class Series:
    """The objects of a series, or of one of its branches.

    Attributes:
        bases: its backups, oldest first.
        branch: the writers that it follows after the first one.
        writers, backups: those of all branches, by ID and by name.
    """

    store: ObjectStore
    timeline: str
    node: int
    id: str
    bases: list[Base] = field(default_factory=list)
    branch: list[Writer] = field(default_factory=list)
    writers: dict[str, Writer] = field(default_factory=dict)
    backups: dict[str, Base] = field(default_factory=dict)

    def __str__(self) -> str:
        return self.folder + f".{self.writer}" * bool(self.branch)

    @property
    def folder(self) -> str:
        """The name that all branches share."""
        return f"{self.timeline}.{self.node}.{self.id}"

    @property
    def writer(self) -> str:
        """The ID of the last writer of the branch."""
        return self.branch[-1].id if self.branch else self.id

    def up_to(self, writer: str) -> Self:
        """The branch that ends with a writer."""
        others, branch = self.writers.copy(), []
        while found := others.pop(writer, None):
            branch.append(found)
            writer = found.parent
        series = replace(self, branch=branch[::-1])
        series.bases = sorted(base for name, base in self.backups.items() if name == series.backup_name(base))
        return series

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
        count = bisect_left(self.branch, base.point, key=attrgetter("start"))
        writer = f".{self.branch[count - 1].id}" if count else ""
        return f"backups/{self.folder}/{_stamp(base.taken_us)}_{base.point}{writer}.backup"

    def marker_name(self, writer: Writer) -> str:
        """The name that announces a writer."""
        return f"backups/{self.folder}/{writer.start}.{writer.id}.after-{writer.parent}"

    def name(self, start: Point) -> str:
        """The name of the commits after a point."""
        count = bisect_right(self.branch, start, key=attrgetter("start"))
        writer = f"{self.branch[count - 1].start}.{self.branch[count - 1].id}/" if count else ""
        return f"commits/{self.folder}/{as_time(start.time_us):%Y%m%d/%H}/{writer}{start}"

    def starts(self, first: Point) -> Iterator[Point]:
        """List the points at which objects begin, from `first` on."""
        return (start for start, _ in self.sizes(first))

    def sizes(self, first: Point) -> Iterator[tuple[Point, int]]:
        """Like `starts`, with the size of each object."""
        found = self.objects(self.name(first)[:-1])
        return ((start, size) for start, name, size in found if start >= first and name == self.name(start))

    def objects(self, after: str = "") -> Iterator[tuple[Point, str, int]]:
        """The start, the name and the size of the objects of commits in all branches."""
        for name, size in self.store.sizes(f"commits/{self.folder}", after):
            with suppress(ValueError):
                if found := re.search(rf"/{_POINT}$", name):
                    yield _point(*found.groups()), name, size

    def head(self, start: Point, end: Point, blocks: Iterable[bytes]) -> bytes:
        """The beginning of the object with these commits."""
        digest = hashlib.sha256(repr((self.folder, *start, *end)).encode())
        for block in blocks:
            digest.update(block)
        return _HEAD.pack(_MAGIC, *end, digest.digest())

    def put(self, start: Point, head: bytes, blocks: Iterable[bytes]) -> int:
        """Create an object and return its size, or raise 58P02 if it exists."""
        return self.store.put(self.name(start), _compressed(blocks), create=True, head=head)

    def get(self, start: Point, chunks: Iterator[bytes] | None = None) -> tuple[Point, bytes, Iterator[bytes]]:
        """Return an object's end, its head and its other bytes, all unchecked. `chunks` replace the download."""
        chunks = chunks or self.store.stream(self.name(start))
        data = next(chunks, b"")
        head = data[: _HEAD.size].ljust(_HEAD.size, b"\0")
        return Point(*_HEAD.unpack(head)[1:4]), head, chain([data[_HEAD.size :]], chunks)

    @contextmanager
    def open(self, start: Point, chunks: Iterator[bytes] | None = None) -> Iterator[tuple[IO[bytes], Point]]:
        """Yield the salt and the commits as a file, and their end. Damage raises XX001 before any commit is read."""
        name, (end, head, rest) = self.store.describe(self.name(start)), self.get(start, chunks)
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
    """All series of an archive, oldest first, with the backups of all branches. Other names are ignored."""
    found: dict[str, Series] = {}
    for name in store.list("backups"):
        if folder := _SERIES.fullmatch(name):
            series = Series(store, folder[1], int(folder[2]), folder[3])
            series = found.setdefault(series.folder, series)
            with suppress(ValueError):
                if parts := _BACKUP.fullmatch(folder[4]):
                    series.backups[name] = Base(_point(*parts.groups()[1:]), _point(parts[1]).time_us)
                elif parts := _MARKER.fullmatch(folder[4]):
                    series.writers[parts[4]] = Writer(_point(*parts.groups()[:3]), parts[4], parts[5])
    for series in found.values():
        series.bases = sorted(series.backups.values())  # The clock may have been set back.
    return sorted((one for one in found.values() if one.bases), key=_age)


def _age(series: Series) -> tuple[int, int]:
    """The numbers of a standalone database start from its clock, and grow even if that is set back."""
    point, taken_us = series.bases[0]
    return max(point.time_us, taken_us) if series.in_cluster else point.number, taken_us
