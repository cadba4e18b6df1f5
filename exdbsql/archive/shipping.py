"""Uploads a node's history to a series, as byte ranges of its segments."""

import secrets
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

from exdbsql.archive.chain import Chain
from exdbsql.archive.layout import SALT_BYTES, Point, Series, Writer
from exdbsql.backup.files import BLOCK_BYTES
from exdbsql.engine.history.recorder import History
from exdbsql.engine.history.records import read_commits, read_frames
from exdbsql.engine.history.segments import Segment
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED, DUPLICATE_FILE
from exdbsql.schema.threads.locks import new_lock


class GapError(Exception):
    """A series cannot continue. The argument is the reason."""


class ForkError(GapError):
    """The archive has another history than this data directory."""

    def __init__(self) -> None:
        super().__init__("another copy of this data directory has written to the archive")


class Shipper:
    """Continues a series with the commits of a `run` after `point`. `proceed` is called for each block.

    Attributes:
        lock: lets another thread read a `point` and a `chain` that agree.
        writer: the ID of the last writer of its branch.
        is_writer: whether that writer is this start of the node.
    """

    def __init__(self, history: History, series: Series, run: str, point: Point, proceed: Callable[[], None]) -> None:
        self.series, self.run, self.point, self.chain = series, run, point, Chain()
        self._history, self._proceed, self.lock = history, proceed, new_lock()
        self._offsets: dict[Path, int] = {}
        self._attempted, self._new_writer = point, Writer(point, "", "")
        self.writer, self.is_writer = series.id, False

    def begin_writer(self) -> None:
        """Store the marker of a new writer. The caller saves its ID before the next upload."""
        if not (self._new_writer.id and self._new_writer.start == self.point):  # A retry adds no second marker.
            self._new_writer = Writer(self.point, secrets.token_hex(4), self.writer)
        self.series.store.put(self.series.marker_name(writer := self._new_writer), [])
        with self.lock:
            self.series.branch.append(writer)
            self.writer, self.is_writer = writer.id, True

    def next_segment(self) -> Segment | None:
        """The segment with the next commit, or None if there is none yet. Raises GapError."""
        number = self.point.number
        segments = [one for one in self._history.segments() if one.run == self.run]
        for segment in segments:
            if segment.start.number > number:
                skipped = "the node has caught up from a snapshot"
                raise GapError(skipped if segment.follows == number else "the history has exceeded its limit")
            if number < segment.end.number:
                return segment
        if not (self._history.is_live(self.run) and segments and segments[-1].end.number == number):
            raise GapError("the history of commits has begun anew")
        return None

    def ship(self, goal: Point) -> bool:
        """Upload one object that ends at `goal` at the latest. Return False if none is left. Raises GapError."""
        if (segment := self.next_segment()) is None or self.point.number >= goal.number:
            return False
        try:
            with segment.path.open("rb") as file:
                self._put(segment, file, min(goal, Point(segment.end_us, *segment.end), key=lambda one: one.number))
        except FileNotFoundError:
            raise GapError("a file of the history has been deleted") from None
        except OperationalError as error:
            if error.sqlstate == DATA_CORRUPTED:
                raise GapError(error.message) from None
            raise
        return True

    def _put(self, segment: Segment, file: IO[bytes], end: Point) -> None:
        series, start = self.series, self.point
        end = self._attempted = self._attempted if self._attempted.number > start.number else end
        first = self._offsets.get(segment.path) or _offset(segment, file, segment.body, start)
        last = _offset(segment, file, first, end)
        for _ in read_frames(file, first, last):  # Local damage must cause a new backup.
            self._proceed()
        head = series.head(start, end, self._blocks(file, first, last))
        try:
            size = series.put(start, head, self._blocks(file, first, last))
        except OperationalError as error:
            if error.sqlstate != DUPLICATE_FILE:
                raise
            end, head, _ = series.get(start)  # It is this node's if an answer was lost or the process has crashed.
            last = _offset(segment, file, first, end)
            if head != series.head(start, end, self._blocks(file, first, last)):
                raise ForkError from None
            size = series.store.size(series.name(start)) or 0
        self._proceed()
        with self.lock:
            self.chain.add(series.name(start), size)
            self.point, self._offsets = end, {segment.path: last}

    def _blocks(self, file: IO[bytes], start: int, stop: int) -> Iterator[bytes]:
        yield self.run.encode().ljust(SALT_BYTES)[:SALT_BYTES]  # It is random, and the same in each attempt.
        for offset in range(start, stop, BLOCK_BYTES):
            self._proceed()
            file.seek(offset)
            yield file.read(min(BLOCK_BYTES, stop - offset))


def _offset(segment: Segment, file: IO[bytes], start: int, point: Point) -> int:
    commits = () if point.number >= segment.end.number else read_commits(file, start, segment.size)
    return next((one.start for one in commits if one.position.number > point.number), segment.size)
