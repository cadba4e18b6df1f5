"""Turns the moment that the user asks for into a timeline and a place in it."""

import re
from datetime import datetime
from itertools import chain, combinations
from typing import Final, NamedTuple

from exdbsql.archive.layout import Point, Series
from exdbsql.archive.reading import Warn, commit_id, commits, end_of, parse_time, periods, seek, timelines
from exdbsql.backup.stores import Store
from exdbsql.schema.errors import InvalidParameterError

NEVER: Final = 1 << 63


class Moment(NamedTuple):
    """The arguments of a restore. Without a time or a commit, it ends where the archive does."""

    to: str | datetime | None = None
    before: str | int | None = None
    timeline: str | None = None


class Target(NamedTuple):
    """The last time and log index to restore. On the `series` of a node-local commit, its `number` decides instead."""

    time_us: int = NEVER
    entry: int = NEVER
    series: Series | None = None
    number: int = NEVER

    def includes(self, series: Series, point: Point, *, is_entry: bool = False) -> bool:
        """Whether a commit is restored. A log index overrides the time of an entry, which can differ between nodes."""
        if series is self.series:
            return point.number <= self.number
        return point.entry <= self.entry and (point.time_us <= self.time_us or (is_entry and self.entry != NEVER))


def choose(store: Store, moment: Moment) -> tuple[list[Series], Target]:
    """Return the series of the only timeline that fits, and the target."""
    to, before, timeline = moment
    if to is not None and before is not None:
        raise InvalidParameterError("give either a time (--to) or a commit (--before)")
    if before is not None and not re.fullmatch(r"([0-9]{1,9}:)?[0-9]{1,19}", str(before)):
        raise InvalidParameterError(f"before: expected a commit as exdbsql history prints it, got {before!r}")
    target = Target() if to is None else Target(parse_time("to", to))
    found = [(line, target) for line in timelines(store, timeline)]
    if before is not None:
        damage: list[str] = []
        found = [(line, place) for line, _ in found if (place := _before(line, str(before), damage.append))]
        if not found:
            hint = "exdbsql history lists the commits, and exdbsql verify the moments that can be restored."
            raise InvalidParameterError("; ".join([f"the archive has no commit {before}", *damage]), hint=hint)
    elif to is not None and len(found) > 1:
        found = [one for one in found if _covers(one[0], target.time_us)] or found
    if len(found) > 1:
        detail, hint = periods(list(chain(*(line for line, _ in found)))), "Choose one with --timeline."
        raise InvalidParameterError("the archive has several timelines", detail=detail, hint=hint)
    _refuse_copies(*found[0])
    return found[0]


def _covers(line: list[Series], time_us: int) -> bool:
    return min(one.bases[0].point.time_us for one in line) <= time_us <= max(map(end_of, line))


def _before(line: list[Series], wanted: str, note: Warn) -> Target | None:
    node, _, digits = wanted.rpartition(":")
    field, number = "entry" if line[0].in_cluster and not node else "number", int(digits)
    found = []
    for series in line:
        if node in ("", str(series.node)):
            later = commits(series, seek(series, lambda point: getattr(point, field) < number), note)
            commit = next((one for one in later if getattr(one.position, field) >= number), None)
            if commit is not None and commit_id(series, commit) == wanted:
                entry, own = commit.position.entry - commit.is_entry, None if commit.is_entry else series
                found.append(Target(commit.time_us, entry, own, number - 1))
    return min(found, key=lambda one: one.time_us, default=None)


def _refuse_copies(line: list[Series], target: Target) -> None:
    """The series of a node overlap only if two copies of it have run at once."""
    for older, newer in combinations(line, 2):
        start = Point(newer.bases[0].taken_us + 1, 0, 0)
        if older.node == newer.node and start.time_us <= target.time_us and any(older.starts(start)):
            raise InvalidParameterError(
                f"two copies of node {older.node} have written to timeline {older.timeline}",
                detail=periods([older, newer]),
                hint=f"Choose one with --timeline {older} or --timeline {newer}.",
            )
