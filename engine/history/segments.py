"""The files of the history.

::

    000000000007.segment    two HEADER frames, with its place and with the definitions there, and then commits
    000000004711-90.copy    a segment of another node, with the replicated commits after stream position 90 up to 4711
    archived                if it exists, the history continues while the database is opened without its archive
    limit                   the limit in bytes, which applies after a restart until another is set
"""

import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice
from pathlib import Path
from tempfile import mkdtemp
from typing import IO, Final, NamedTuple

from exdbsql.engine.history.records import HEADER, Position, framed, read_commits, read_frames
from exdbsql.engine.history.weights import NO_WEIGHTS, Weights
from exdbsql.engine.log import lock_file
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.errors import Error
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.bad_sectors import BadSectors, Retries
from exdbsql.schema.files.disk_sync import atomic_write, make_folder, sync_file
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.codec import pack, unpack

FORMAT: Final = 1
_PREFIX: Final = "exdbsql-history-"


class Mark(NamedTuple):
    """A place in the history of a node. `cluster` is 0 for a standalone database and a detached node."""

    run: str
    cluster: int
    position: Position
    time_us: int
    weights: Weights = NO_WEIGHTS

    def stream_position(self, *, of_node: bool) -> int:
        """See `Position.in_stream`."""
        return self.position.in_stream(self.weights, of_node=of_node)


class Segment(NamedTuple):
    """The state of a segment file.

    Attributes:
        follows: the number at which the previous segment of its run ends.
        body, size: the offsets between which it has whole commits.
    """

    path: Path
    run: str
    cluster: int
    node: int
    follows: int
    start: Position
    end: Position
    start_us: int
    end_us: int
    body: int
    size: int
    start_weights: Weights
    end_weights: Weights

    def stream_start(self, *, of_node: bool) -> int:
        """The stream position after which it has all commits of the node, or else of the cluster."""
        return self.follows + self.start_weights.node if of_node else self.start.entry + self.start_weights.cluster

    def stream_end(self, *, of_node: bool) -> int:
        """The stream position through which it has them."""
        return self.end.in_stream(self.end_weights, of_node=of_node)

    @property
    def skips(self) -> bool:
        """Whether replicated commits are missing before it, because the node has caught up from a snapshot."""
        return self.follows != self.start.number

    def definitions(self, new: type[Dictionary], file: IO[bytes]) -> Dictionary:
        """Read the definitions at its start."""
        _, (_, data, _) = read_frames(file, 0, self.body)
        return dictionary_from_wire(new, unpack(data))


class SegmentFiles:
    """The segments of a node. One thread at a time changes them, and any may read the attributes.

    Attributes:
        folder: None until a database without a data directory needs a temporary one.
        own: the node's segments in order. The last one takes new commits.
        copies: the segments from other nodes. They have no run.
    """

    def __init__(self) -> None:
        self.folder: Path | None = None
        self.is_durable, self._locks = False, ExitStack()
        self.own: tuple[Segment, ...] = ()
        self.copies: tuple[Segment, ...] = ()

    def open(self, folder: Path) -> None:
        """Read a durable database's segments. A damaged one is deleted with all before it. Raises OSError."""
        sectors = BadSectors(Retries().wait)
        self.folder, self.is_durable = folder, True
        with _unless_damaged():
            paths = sorted(strict_paths.glob(folder, "*.segment"), reverse=True)
            for age, path in enumerate(paths):
                if int(path.stem) + age != int(paths[0].stem):
                    break
                self.own = (
                    _with_end(_read_header(path, sectors), self.own[0] if self.own else None, sectors),
                    *self.own,
                )
        with _unless_damaged():
            self.copies = tuple(_read_copy(path, sectors) for path in sorted(strict_paths.glob(folder, "*.copy")))
        with suppress(OSError):
            for path in set(strict_paths.glob(folder, "*.*")).difference(one.path for one in self.own + self.copies):
                path.unlink()

    def path(self, name: str) -> Path:
        """Return the path of a file, and create the folder."""
        if self.folder is None:
            self.folder = Path(mkdtemp(prefix=_PREFIX))
            self._locks.callback(os.close, lock_file.lock(self.folder))
            _remove_abandoned_folders(self.folder)
        if not strict_paths.exists(self.folder):
            make_folder(self.folder)
        return self.folder / name

    def create(self, name: str, pieces: Iterable[bytes]) -> Path:
        """Write a file atomically."""
        path = self.path(name)
        with atomic_write(path, path.with_name(f"{name}.new"), durable=self.is_durable) as file:
            file.writelines(pieces)
        return path

    def sync(self, path: Path) -> None:
        """Make a file durable if the database is."""
        if self.is_durable:
            with path.open("r+b") as file:
                sync_file(file.fileno())

    def begin(self, mark: Mark, node: int, definitions: Dictionary) -> None:
        """Start a segment."""
        last, follows = self.own[-1] if self.own else None, mark.position.number
        if last is not None and last.run == mark.run:
            follows = last.end.number
        place = [FORMAT, mark.run, f"{mark.cluster:x}", node, follows, *mark.position, mark.time_us]
        place += mark.weights if any(mark.weights) else ()
        frames = [framed(HEADER, pack(one)) for one in (place, dictionary_to_wire(definitions))]
        number = 1 if last is None else int(last.path.stem) + 1
        self.own += (_read_header(self.create(f"{number:012d}.segment", frames)),)

    def append(self, frames: Iterable[bytes], end: Mark) -> None:
        """Add whole commits to the last segment."""
        last = self.own[-1]
        try:
            with last.path.open("r+b") as file:
                file.seek(last.size)
                file.writelines(frames)
                size = file.tell()
            self.sync(last.path)
        except BaseException:
            os.truncate(last.path, last.size)
            raise
        grown = last._replace(end=end.position, end_us=end.time_us, end_weights=end.weights, size=size)
        self.own = (*self.own[:-1], grown)

    def add_copy(self, path: Path) -> None:
        """Register a copy that `create` has written."""
        self.copies = tuple(sorted([*(one for one in self.copies if one.path != path), _read_copy(path)]))

    def trim(self, is_needed: Callable[[Segment], bool], limit: int) -> bool:
        """Delete the oldest segments, if they are not needed or exceed `limit` bytes. Return whether one was needed."""
        before, loses = self.copies + self.own, False
        copies, own = list(filter(is_needed, self.copies)), list(self.own)
        while len(own) > 1 and not is_needed(own[0]):
            del own[0]
        excess = sum(one.size for one in copies + own) - limit
        while excess > 0 and (copies or len(own) > 1):
            is_copy_older = len(own) < 2 or (copies and copies[0].start_us < own[0].start_us)
            excess, loses = excess - (copies if is_copy_older else own).pop(0).size, True
        self.copies, self.own = tuple(copies), tuple(own)
        for segment in sorted(set(before).difference(copies, own)):
            with suppress(OSError):  # The next start deletes it.
                segment.path.unlink()
        return loses

    def remove(self) -> None:
        """Delete all files."""
        self.own = self.copies = ()
        self._locks.close()
        if self.folder is not None:
            shutil.rmtree(self.folder, ignore_errors=True)
        if not self.is_durable:
            self.folder = None


def _remove_abandoned_folders(own: Path) -> None:
    """Delete the temporary folders of this user's killed processes. A folder is locked before it gets a segment."""
    with suppress(PermissionError):  # Some systems let nobody list the temporary folders.
        for folder in strict_paths.glob(own.parent, f"{_PREFIX}*"):
            with suppress(OSError, Error):
                if folder.lstat().st_uid == own.stat().st_uid and any(strict_paths.glob(folder, "*.segment")):
                    os.close(lock_file.lock(folder))
                    shutil.rmtree(folder)


@contextmanager
def _unless_damaged() -> Iterator[None]:
    """Give up the segments after damage or on a full disk. Any other error may pass, so it fails the start."""
    try:
        with suppress(Error, ValueError):
            yield
    except OSError as problem:
        if classify(problem) is not Fault.NO_SPACE:
            raise


def _read_header(path: Path, sectors: BadSectors | None = None) -> Segment:
    with (sectors or BadSectors()).open(path) as file:
        frames = read_frames(file, 0, size := file.seek(0, 2))
        (_, place, _), (_, _, body) = islice(frames, 2)
    version, run, cluster, node, follows, entry, serial, time_us, *sums = unpack(place)
    if version != FORMAT:
        raise ValueError(f"{path} has format {version}")
    start, weights = Position(entry, serial), Weights(*sums)
    return Segment(
        path, run, int(cluster, 16), node, follows, start, start, time_us, time_us, body, size, weights, weights
    )


def _read_copy(path: Path, sectors: BadSectors | None = None) -> Segment:
    return _read_header(path, sectors)._replace(
        run="", end=Position(int(path.stem.partition("-")[0]), 0), end_weights=NO_WEIGHTS
    )


def _with_end(segment: Segment, following: Segment | None, sectors: BadSectors) -> Segment:
    """Find the end of a segment, and cut off what a crash has torn."""
    following = following if following is not None and following.run == segment.run else None
    if following is not None and not following.skips:
        return segment._replace(end=following.start, end_us=following.start_us, end_weights=following.start_weights)
    end, end_us, size, weights = segment.start, segment.start_us, segment.body, segment.start_weights
    with segment.path.open("r+b") as file:
        with suppress(Error), sectors.open(segment.path) as readable:
            for commit in read_commits(readable, size):
                end, end_us, size, weights = commit.position, max(end_us, commit.time_us), commit.end, commit.weights
        if following is not None and following.follows != end.number:
            raise ValueError(f"{segment.path} is incomplete")
        file.truncate(size)
        sync_file(file.fileno())
    return segment._replace(end=end, end_us=end_us, end_weights=weights, size=size)
