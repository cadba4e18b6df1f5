"""Reads the commits after a position, with the definitions that their rows follow."""

from collections.abc import Generator, Iterator
from pathlib import Path
from typing import IO

from exdbsql.engine.history.recorder import History
from exdbsql.engine.history.records import Commit, Position, read_commits
from exdbsql.engine.history.segments import Segment
from exdbsql.engine.log.io_errors import io_error
from exdbsql.schema.model.delta import apply_delta, delta_from_wire
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.codec import unpack


class HistoryGapError(Exception):
    """This node's history lacks the next commit."""


class Reader:
    """Follows the replicated commits of a `cluster`, or all commits of a `run`, by their stream positions.

    It needs no lock. An entry may have node-local rows, also those of another node.

    Attributes:
        reached: the position up to which the commits have been yielded.
    """

    _definitions: Dictionary

    def __init__(self, history: History, after: int, *, cluster: int = 0, run: str = "") -> None:
        self.reached = after
        self._history, self._cluster, self._run = history, cluster, run
        self._source: tuple[Path, Position] | None = None
        self._offset = 0

    def read(self) -> Generator[tuple[Commit, Dictionary]]:
        """Yield the commits that are in the files now. The parts of each are readable until the next is asked for.

        Raises:
            HistoryGapError: after the last commit before a gap.
            OperationalError: XX001, 58030: a file is damaged or cannot be read.
        """
        for segment in self._segments():
            try:
                with segment.path.open("rb") as file:
                    yield from self._commits(segment, file)
            except FileNotFoundError:
                raise HistoryGapError from None
            except OSError as problem:
                raise self._history.writer.noted(io_error(segment.path, problem, is_read=True)) from problem

    def first_gap(self) -> int | None:
        """Return the position after which `read` would meet a gap, or None. This reads no file."""
        probe = Reader(self._history, self.reached, cluster=self._cluster, run=self._run)
        try:
            list(probe._segments())
        except HistoryGapError:
            return probe.reached
        return None

    def _start(self, segment: Segment) -> int:
        return segment.stream_start(of_node=bool(self._run))

    def _segments(self) -> Iterator[Segment]:
        history = self._history
        place, own = history.place, history.segments()
        is_unwritten = history.is_live(place.run) and not any(one.run == place.run for one in own[-1:])
        known = [
            one
            for one in own + history.files.copies
            if (one.run == self._run if self._run else one.cluster == self._cluster)
        ]
        for segment in sorted(known, key=self._start):
            if self._start(segment) <= self.reached < (end := segment.stream_end(of_node=bool(self._run))):
                yield segment
                self.reached = end
        if is_unwritten and (place.run == self._run if self._run else place.cluster == self._cluster):
            return
        if not any(one in known and history.is_live(one.run) and self._start(one) <= self.reached for one in own[-1:]):
            raise HistoryGapError

    def _commits(self, segment: Segment, file: IO[bytes]) -> Iterator[tuple[Commit, Dictionary]]:
        if self._source != (source := (segment.path, segment.start)):
            self._definitions = segment.definitions(self._history.new_dictionary, file)
            self._offset, self._source = segment.body, source
        for commit in read_commits(file, self._offset, segment.size):
            if commit.delta:
                self._definitions = definitions_after(self._definitions, commit)
            self._offset = commit.end
            position = commit.position.in_stream(commit.weights, of_node=bool(self._run))
            if (self._run or commit.is_entry) and position > self.reached:
                self.reached = position
                yield commit, self._definitions


def definitions_after(before: Dictionary, commit: Commit) -> Dictionary:
    """Apply the DDL of a commit to the definitions."""
    return apply_delta(before, delta_from_wire(unpack(commit.delta))).dictionary if commit.delta else before
