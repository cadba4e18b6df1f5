"""Finds the steps of a node's clock that keep a time from identifying a commit.

A clock that is set back passes some times twice, and the archive cannot tell which reading was right. Until the clock
has caught up, points *hold* its highest reading, so consecutive objects have the same time in their names. The commits
in them have the clock's own times. Those from before feature level 5 are *tied*: all have the held time.

Replicated commits are also tied when they overtake each other, so only a long or lasting tie of them indicates a step.
A node that catches up after a commit of its own also ties them. That differs from a step only if the commit
has its own time.
"""

import heapq
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, NamedTuple

from exdbsql.archive.layout import NEVER, SALT_BYTES, Base, Point, Series, shown
from exdbsql.archive.reading import commit_id, commits, noting_damage, noting_other_key, point_of, seek
from exdbsql.engine.history.records import read_commits
from exdbsql.schema.distribution.hybrid_clock import wall_clock_us
from exdbsql.schema.errors import InvalidParameterError

TOLERANCE_US: Final = 1_000_000
"""A smaller step is ignored."""
_SKEW_US: Final = 120_000_000
"""A node's clock may be so far ahead of the reader's."""
_FOLLOWING_OBJECTS: Final = 32
"""So many objects after the time are read in any case. Later ones are read if names or backups indicate a step."""
_TIED_ENTRIES, _TIED_OBJECTS = 64, 3


class Step(NamedTuple):
    """A step that affects a time.

    Attributes:
        choices: the commits before which the time may lie, in order. None is the end of the archive.
        is_resolved: whether the archive has only one passing of the time, which is the only choice.
    """

    description: str
    choices: list[str | None]
    is_resolved: bool

    def error(self, time_us: int) -> InvalidParameterError:
        """Ask the user to choose."""
        options = ", ".join(f"--before {one}" if one else "the end (omit --to)" for one in dict.fromkeys(self.choices))
        return InvalidParameterError(
            f"cannot restore {shown(time_us)}: {self.description}; choose among {options}",
            hint="exdbsql history lists these commits and those between them. --before takes any of them.",
        )


class _Reading(NamedTuple):
    """A reading of the clock by a commit, or by a backup, which has no `id`. `start` is the point of its object.

    `has_own_time` marks a node-local commit whose time was not raised to that of the preceding commit.
    """

    number: int
    time_us: int
    start: Point
    id: str | None = None
    is_entry: bool = False
    has_own_time: bool = False


@dataclass
class _Hold:
    """A highest reading, and the commits that follow until the clock exceeds it at `next_us`.

    Attributes:
        may_catch_up: the reading is a node-local commit with its own time, so tied entries can simply be older.
    """

    time_us: int
    next_us: int = NEVER
    next_id: str | None = None
    first_id: str | None = None
    lowest_us: int = NEVER
    ties: int = 0
    has_local_tie: bool = False
    may_catch_up: bool = False
    objects: set[Point] = field(default_factory=set)

    def add(self, reading: _Reading) -> None:
        self.first_id, self.lowest_us = self.first_id or reading.id, min(self.lowest_us, reading.time_us)
        if reading.id and reading.time_us == self.time_us:
            self.ties, self.has_local_tie = self.ties + 1, self.has_local_tie or not reading.is_entry
            self.objects.add(reading.start)

    @property
    def has_dip(self) -> bool:
        return self.lowest_us < self.time_us - TOLERANCE_US

    def is_tied(self, is_suspected: bool) -> bool:
        if self.has_local_tie or is_suspected or self.time_us > wall_clock_us() + TOLERANCE_US:
            return self.ties > 0
        is_long = self.ties >= _TIED_ENTRIES and self.next_us > self.time_us + TOLERANCE_US
        return not self.may_catch_up and (is_long or len(self.objects) >= _TIED_OBJECTS)

    def describe(self, node: int) -> str:
        place = f"before commit {self.first_id}" if self.first_id else "after a commit"
        if self.has_dip:
            return (
                f"the clock of node {node} stepped back from {shown(self.time_us)} to {shown(self.lowest_us)} {place}"
            )
        return (
            f"a clock stepped back {place}, so node {node} gave {self.ties + 1} commits the time {shown(self.time_us)}"
        )


class _Scan:
    """Compares the readings of one clock with a time.

    Attributes:
        holds: those that indicate a step.
        passings: the commits before which the clock has passed the time. If it was behind then, also the first commit
            after it fell behind.
        before_us, after_us: the readings around its first passing.
    """

    def __init__(self, readings: Iterator[_Reading], time_us: int, is_suspected: bool) -> None:
        self.holds: list[_Hold] = []
        self.passings: list[str | None] = []
        self.before_us, self.after_us = 0, NEVER
        self._time_us, self._is_suspected, self._hold = time_us, is_suspected, _Hold(0)
        early_us, behind = 0, list[str]()
        for reading in readings:
            self._advance(reading.start.time_us, reading.id)
            if self._hold.time_us <= time_us:
                early_us = self._hold.time_us
            if reading.id and self._advance(reading.time_us, reading.id):
                self._hold.may_catch_up = reading.has_own_time
            else:
                self._hold.add(reading)
            if early_us - TOLERANCE_US <= reading.time_us <= time_us:
                early_us, behind = max(early_us, reading.time_us), []
            elif reading.id and reading.time_us <= time_us:
                behind = behind or [reading.id]
            elif reading.id and early_us:
                self.passings += [*behind, reading.id]
                early_us, behind = 0, []
        self._advance(NEVER, None)
        self.passings += [*behind, None] if early_us else []

    def _advance(self, high_us: int, commit: str | None) -> bool:
        if high_us <= (hold := self._hold).time_us:
            return False
        hold.next_us, hold.next_id, self._hold = high_us, commit, _Hold(high_us)
        if hold.has_dip or hold.is_tied(self._is_suspected):
            self.holds.append(hold)
        if hold.time_us <= self._time_us < high_us:
            self.before_us, self.after_us = hold.time_us, high_us
        return True


def find_step(own: list[Series], time_us: int, *, is_suspected: bool = False, is_local: bool = False) -> Step | None:
    """Examine the series of one node.

    Args:
        is_suspected: another node has a step, so every tie counts.
        is_local: the time only has to select node-local commits.
    """
    listed = {series: _starts(series, time_us) for series in own}
    scan = _Scan((one for series in own for one in _readings(series, listed[series], time_us)), time_us, is_suspected)
    earlier = (start.time_us for starts in listed.values() for start in starts if start.time_us <= time_us)
    longest_us = max((second - first for first, second in pairwise(earlier)), default=0)
    for hold in scan.holds:
        description = hold.describe(own[0].node)
        if hold.time_us <= time_us:  # If the clock was behind, the held commits can lie on both sides of the time.
            matters = not is_local or hold.has_dip or hold.has_local_tie
            if matters and hold.first_id and hold.next_us > max(time_us, hold.time_us + TOLERANCE_US):
                return Step(description, [hold.first_id, *scan.passings], False)
        elif hold.has_dip and not hold.is_tied(False):
            is_resolved = not scan.before_us and len(own) == len(scan.passings) == 1 and scan.passings != [hold.next_id]
            if hold.lowest_us <= time_us:
                return Step(description, scan.passings, is_resolved)
        elif hold.time_us > time_us + TOLERANCE_US:  # A clock that was ahead has left a pause as long as its step.
            is_in_pause = hold.time_us - scan.after_us <= scan.after_us - scan.before_us
            is_within_step = hold.lowest_us <= time_us or (hold.has_local_tie and hold.time_us - time_us <= longest_us)
            if is_in_pause or is_within_step:
                return Step(description, [*scan.passings[:1], hold.first_id, hold.next_id], False)
    if scan.before_us and time_us <= (now_us := wall_clock_us()) and now_us + _SKEW_US < scan.after_us < NEVER:
        step = f"from {shown(scan.before_us)} to {shown(scan.after_us)}, which is in the future"
        return Step(f"the clock of node {own[0].node} stepped {step}", [*scan.passings, None], False)
    return None


def may_hide_step(line: list[Series], series: Series, base: Base, time_us: int) -> bool:
    """Whether a backup can contain commits after a time, although its point is not after it.

    The point has a held time if the clock was behind at the last commits. `find_step` sees that only in these commits.
    Without them, a reading that is not behind must lie between the backup and the time.
    """
    point = base.point
    if point.time_us - TOLERANCE_US <= base.taken_us <= max(time_us, point.time_us + TOLERANCE_US):
        return False
    with noting_other_key():
        later = (one.time_us for one in commits(series, point) if one.time_us > point.time_us)
        if next(later, NEVER) <= time_us:
            return False
    return not any(_has_commit(one, point) for one in line if one.node == series.node)


def _has_commit(series: Series, point: Point) -> bool:
    """Whether the commit that ends at a point can be read."""
    with noting_other_key():
        points = map(point_of, commits(series, seek(series, lambda start: start.number < point.number)))
        return next((one for one in points if one.number >= point.number), None) == point
    return False


def _starts(series: Series, time_us: int) -> list[Point]:
    """List from the backup before the last earlier one, because that one may lie within a hold."""
    times = sorted({base.point.time_us for base in series.bases if base.point.time_us <= time_us})
    first = Point(times[-2], 0, 0) if times[1:] else series.bases[0].point
    return list(series.starts(max(first, series.bases[0].point)))


def _readings(series: Series, starts: list[Point], time_us: int) -> Iterator[_Reading]:
    times = [start.time_us for start in starts]
    held = {first for first, second in pairwise(times) if first == second}.union(times[-1:])
    held.update(base.point.time_us for base in series.bases if base.taken_us <= base.point.time_us)
    after = bisect_right(times, time_us)
    first = max(bisect_left(times, times[after - 1]) - 1, 0) if after else 0
    chosen = (n for n in range(first, len(times)) if n < after + _FOLLOWING_OBJECTS or held & {*times[n : n + 2]})
    commits = (reading for n in chosen for reading in _of_object(series, starts[n]))
    backups = (_Reading(base.point.number, base.taken_us, base.point) for base in series.bases)
    return heapq.merge(commits, backups, key=lambda reading: reading.number)


def _of_object(series: Series, start: Point) -> Iterator[_Reading]:
    """The replay reports an unreadable object if it needs it. An entry without a role has no time of its own."""
    with noting_damage(bool), noting_other_key(), series.open(start) as (file, _):
        for one in read_commits(file, SALT_BYTES):
            if one.role or not one.is_entry:
                name, has_own_time = commit_id(series, one), not one.is_entry and one.own_weights[1] is not None
                yield _Reading(one.position.number, one.time_us, start, name, one.is_entry, has_own_time)
