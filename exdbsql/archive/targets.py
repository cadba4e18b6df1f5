"""Turns the moment that the user asks for into a timeline and a place in it."""

import re
from collections.abc import Container, Iterator
from datetime import datetime
from functools import partial
from itertools import chain, combinations
from operator import eq
from typing import NamedTuple

from exdbsql.archive.clock_steps import find_step
from exdbsql.archive.forks import timelines, without_forks
from exdbsql.archive.layout import NEVER, Point, Series
from exdbsql.archive.reading import (
    Warn,
    by_node,
    commit_id,
    commits,
    end_of,
    noting_other_key,
    parse_time,
    periods,
    point_of,
    seek,
)
from exdbsql.backup.stores import ObjectStore
from exdbsql.schema.errors import InvalidParameterError


class Moment(NamedTuple):
    """The arguments of a restore. Without a time or a commit, it ends where the archive does."""

    to: str | datetime | None = None
    before: str | int | None = None
    timeline: str | None = None


class Target(NamedTuple):
    """The last time and log index to restore. On the `series` of a node-local commit, its `number` decides instead.

    `is_time` says that the log index stands for a time that the user gave.
    """

    time_us: int = NEVER
    entry: int = NEVER
    series: Series | None = None
    number: int = NEVER
    is_time: bool = False

    def includes(self, series: Series, point: Point, *, is_entry: bool = False) -> bool:
        """Whether a commit is restored. A log index overrides the time of an entry, which can differ between nodes."""
        if series is self.series or not (self.series is None or series.in_cluster):
            return point.number <= self.number
        return point.entry <= self.entry and (point.time_us <= self.time_us or (is_entry and self.entry != NEVER))


def choose(store: ObjectStore, moment: Moment, warn: Warn) -> tuple[list[Series], Target]:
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
        if len(found) == 1:  # The database of another may only have been idle.
            warn(f"the archive has several timelines, and only {found[0][0][0].timeline} covers this time")
    if len(found) > 1:
        detail, hint = periods(list(chain(*(line for line, _ in found)))), "Choose one with --timeline."
        raise InvalidParameterError("the archive has several timelines", detail=detail, hint=hint)
    line, target = found[0]
    line = without_forks(line, NEVER if to is None else target.time_us)
    _refuse_copies(line, target)
    return line, target if to is None else _at_time(line, target.time_us, warn)


def _at_time(line: list[Series], time_us: int, warn: Warn) -> Target:
    """If a clock step affects the time, the other nodes decide which entries precede it. Otherwise the user must."""
    if (step := next(filter(None, (find_step(own, time_us) for own in by_node(line))), None)) is None:
        return Target(time_us)
    steady = [one for own in by_node(line) if not find_step(own, time_us, is_suspected=True) for one in own]
    if entry := max((_entry_after(one, time_us) for one in steady if one.start_us <= time_us), default=0):
        warn(f"{step.description}; the times of the other nodes are used")
        return Target(time_us, entry - 1, is_time=True)
    if step.is_resolved and (commit := step.choices[0]) and (target := _before(line, commit, bool)):
        return target
    raise step.error(time_us)


def _entry_after(series: Series, time_us: int) -> int:
    later = commits(series, seek(series, lambda point: point.time_us <= time_us))
    return next((one.position.entry for one in later if one.is_entry and one.time_us > time_us), 0)


def _covers(line: list[Series], time_us: int) -> bool:
    return min(one.start_us for one in line) <= time_us <= max(map(end_of, line))


def _before(line: list[Series], wanted: str, note: Warn) -> Target | None:
    node, _, digits = wanted.rpartition(":")
    field, number = "entry" if line[0].in_cluster and not node else "number", int(digits)
    found = []
    for series in line:
        if node in ("", str(series.node)):
            later = commits(series, seek(series, lambda point: getattr(point, field) < number), note)
            commit = None
            with noting_other_key(note):
                commit = next((one for one in later if getattr(one.position, field) >= number), None)
            if commit is not None and commit_id(series, commit) == wanted:
                entry, own = commit.position.entry - commit.is_entry, None if commit.is_entry else series
                found.append(Target(commit.time_us, entry, own, number - 1))
    return min(found, key=lambda one: one.time_us, default=None)


def _refuse_copies(line: list[Series], target: Target) -> None:
    """Two series of a node come from copies of it if they overlap in time, or if their logs may differ."""
    for older, newer in combinations(line, 2):
        start = Point(newer.bases[0].taken_us + 1, 0, 0)
        if older.node != newer.node or (target.time_us < start.time_us and target.entry == NEVER):
            continue
        first = newer.bases[0].point  # Objects before it can have later times if the clock was set back.
        overlaps = any(one.entry > first.entry or one.number >= first.number for one in older.starts(start))
        if overlaps or not _have_one_log(older, newer):
            raise InvalidParameterError(
                f"two copies of node {older.node} have written to timeline {older.timeline}",
                detail=periods(line),
                hint="Give --timeline the series of one copy, separated by commas."
                " A node that started with its clock set back can look like a copy.",
            )


def _have_one_log(older: Series, newer: Series) -> bool:
    """A node that has gone back in the log must have received the same entries again."""
    after = max(older.bases[0].point.entry, newer.bases[0].point.entry)
    with noting_other_key():
        if older.in_cluster and any(_entries(older, after)):
            matches = map(eq, _entries(older, after), _entries(newer, after))
            return next(matches, False) and all(matches)
    return True


def _entries(series: Series, after: int) -> Iterator[object]:
    for commit in commits(series, seek(series, lambda point: point.entry <= after)):
        if commit.is_entry and commit.position.entry > after:
            yield commit.position.entry, commit.role, commit.ddl, commit.tables, commit.inner_parts


def with_whole_transactions(own: list[Series], target: Target, own_tables: Container[int]) -> Target:
    """Delay a node's target until its last restored entry with own rows, which node-local commits may have overtaken."""
    for series in own:
        for commit in commits(series, seek(series, partial(target.includes, series))):
            if commit.position.entry - commit.is_entry >= target.entry:
                break
            is_late = commit.is_entry and not commit.ddl and not target.includes(series, point_of(commit))
            if is_late and any(table[0] in own_tables for table in commit.tables):
                target = Target(commit.time_us, target.entry, series, commit.position.number)
    return target
