"""Opens an archive, and follows the commits of a series."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from itertools import takewhile
from pathlib import Path
from typing import cast

from exdbsql.archive.fetching import prefetched
from exdbsql.archive.layout import SALT_BYTES, Point, Series, as_microseconds, list_series, shown
from exdbsql.backup.encryption import Keys
from exdbsql.backup.information import PathName, Place
from exdbsql.backup.places import name_of
from exdbsql.backup.stores import ObjectStore, is_url, open_store
from exdbsql.engine.history.records import Commit, read_commits
from exdbsql.schema.errors import InvalidParameterError, OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED, UNDEFINED_FILE

Warn = Callable[[str], object]


def parse_time(option: str, time: str | datetime) -> int:
    """The microseconds of a time that the user gave."""
    try:
        given = time if isinstance(time, datetime) else datetime.fromisoformat(time.strip().replace(" UTC", "Z"))
        return as_microseconds(given)
    except AttributeError, TypeError, ValueError, OverflowError, OSError:
        message = f"{option}: expected a time such as '2026-03-01 14:30:00+01', got {time!r}"
        raise InvalidParameterError(message) from None


def point_of(commit: Commit) -> Point:
    """The point after a commit."""
    return Point(commit.time_us, *commit.position)


def commit_id(series: Series, commit: Commit) -> str:
    """What ``history`` prints and ``--before`` takes. A replicated commit has the same ID on all nodes."""
    if commit.is_entry:
        return str(commit.position.entry)
    return f"{series.node}:" * series.in_cluster + str(commit.position.number)


def archive_at(place: Place, keys: Keys, *, is_required: bool = False) -> ObjectStore | None:
    """The store if a place has an archive, and not a single backup or a data directory."""
    if is_url(place) or is_required or (isinstance(name := name_of(place), Path) and os.path.isdir(name)):
        store = open_store(cast(PathName, place), keys)
        with suppress(OperationalError):  # Reading a backup needs no right to list objects.
            return store if is_required or list_series(store) else None
    return None


def end_of(series: Series) -> int:
    """The last time that a series covers, if it is intact."""
    last = seek(series, lambda point: True)
    end_us = max(series.bases[-1].taken_us, last.time_us)
    with noting_other_key():
        for commit in commits(series, last):
            end_us = max(end_us, commit.time_us)
    return end_us


def by_node(line: list[Series]) -> list[list[Series]]:
    """The series of each node."""
    return [[one for one in line if one.node == node] for node in sorted({one.node for one in line})]


def periods(every: list[Series]) -> str:
    """One line for each series."""
    return "\n".join(
        f"timeline {one.timeline}, node {one.node}: {shown(one.start_us)} to {shown(end_of(one))} (series {one})"
        for one in every
    )


def seek(series: Series, is_early: Callable[[Point], bool]) -> Point:
    """The last early point at which reading can begin, or else the first point of the series."""
    first = max((base.point for base in series.bases if is_early(base.point)), default=series.bases[0].point)
    return max(takewhile(is_early, series.starts(first)), default=first)


@contextmanager
def noting_damage(note: Warn) -> Iterator[None]:
    """End the block at a missing or damaged object. Other errors say nothing about the archive, and pass."""
    try:
        yield
    except OperationalError as error:
        if error.sqlstate not in (DATA_CORRUPTED, UNDEFINED_FILE):
            raise
        note(error.message)


@contextmanager
def noting_other_key(note: Warn = bool) -> Iterator[None]:
    """End the block at an object that the given keys cannot decrypt."""
    try:
        yield
    except InvalidParameterError as error:
        note(error.message)


def commits(series: Series, point: Point, note: Warn = bool, *, skips: bool = False) -> Iterator[Commit]:
    """Like `recorded_commits`, but each commit has the time of its point, which never decreases."""
    time_us = point.time_us
    for commit in recorded_commits(series, point, note, skips=skips):
        time_us = max(time_us, commit.time_us)
        yield commit if commit.time_us == time_us else commit._replace(time_us=time_us)


def recorded_commits(series: Series, point: Point, note: Warn, *, skips: bool) -> Iterator[Commit]:
    """Yield the commits after a point from `seek`. At a missing or damaged object, call `note`, and end or skip it."""
    expected: Point | None = point
    for start, chunks in prefetched(series, point):
        if expected is not None and start < expected:  # Its writer has lost a race for an earlier name.
            continue
        if expected is not None and start > expected:
            note(f"{series.store.describe(series.name(expected))} is missing")
        if start != expected and not skips:
            return
        expected = None
        with noting_damage(note), series.open(start, chunks) as (file, end):
            yield from read_commits(file, SALT_BYTES)
            expected = end
    if expected is not None and expected < series.bases[-1].point:
        note(f"{series.store.describe(series.name(expected))} is missing")
