"""Describes the commits of an archive for a person who looks for a mistake."""

import heapq
from collections.abc import Iterator
from itertools import chain, groupby
from typing import Final, NamedTuple

from exdbsql.archive.clock_steps import find_step
from exdbsql.archive.layout import NEVER, Point, Series
from exdbsql.archive.reading import Warn, by_node, commit_id, noting_other_key, recorded_commits, seek
from exdbsql.backup.verify import shown_name
from exdbsql.engine.history.records import Commit
from exdbsql.schema.model.delta import delta_from_wire
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_TABLES, SYSTEM_TABLES
from exdbsql.schema.types.codec import unpack

_OBJECTS: Final = {f"{one}s": one for one in ("database", "schema", "type", "table", "view", "routine", "role")}


class Change(NamedTuple):
    """What a commit does to a table or another object. `rows` is None for DDL."""

    action: str
    name: str
    rows: int | None = None


class Summary(NamedTuple):
    """A commit. Summaries sort in the order of their timeline."""

    order: tuple[int, ...]
    id: str
    time_us: int
    role: str
    changes: list[Change]


def summaries(line: list[Series], since_us: int, until_us: int, note: Warn, warn: Warn) -> Iterator[Summary]:
    """Yield each commit of a timeline once. Only the origin of a replicated commit knows its node-local changes.

    `note` is told of damage, and `warn` of clock steps and former keys that affect the two times.
    """
    steps = [find_step(own, time_us) for own in by_node(line) for time_us in {since_us, until_us} - {0, NEVER}]
    for description in sorted({step.description for step in steps if step}):
        warn(f"--since and --until may miss commits, because {description}")
    times, stop_us = range(since_us, until_us + 1), NEVER if any(steps) else until_us
    merged = heapq.merge(*(_of_series(one, times, stop_us, note, warn) for one in line), key=lambda one: one.order)
    for _, group in groupby(merged, key=lambda one: one.id):
        copies = list(group)
        if changes := list(dict.fromkeys(chain.from_iterable(one.changes for one in copies))):
            yield min(copies, key=lambda one: one.time_us)._replace(changes=changes)


def _of_series(series: Series, times: range, stop_us: int, note: Warn, warn: Warn) -> Iterator[Summary]:
    start = seek(series, lambda point: point.time_us < times.start)
    if start.time_us < times.start and _needs_other_key(series, start):  # Its commits may all precede the period.
        warn(f"--since may miss commits, because {series.store.describe(series.name(start))} needs another key")
        if (following := next((one for one in series.starts(start) if one > start), None)) is None:
            return
        start = following
    for commit in recorded_commits(series, start, note, skips=True):
        if commit.time_us > stop_us:
            return
        if commit.time_us in times:
            entry, serial = commit.position
            order = entry, not commit.is_entry, commit.time_us if series.in_cluster else serial
            yield Summary(order, commit_id(series, commit), commit.time_us, commit.role, list(_changes(commit)))


def _needs_other_key(series: Series, start: Point) -> bool:
    refusals: list[str] = []
    with noting_other_key(refusals.append):
        next(recorded_commits(series, start, bool, skips=False), None)
    return bool(refusals)


def _changes(commit: Commit) -> Iterator[Change]:
    if commit.delta:
        named = [
            Change(f"{'drop' if value is None else 'define'} {_OBJECTS[part]}", shown_name(key))
            for part, key, value, _ in delta_from_wire(unpack(commit.delta)).writes
            if part in _OBJECTS
        ]
        named += [Change("truncate", shown_name(name), rows) for name, rows in commit.emptied_rows]
        yield from named or [Change("other DDL", "")]
    for table_id, name, *counts in commit.tables:
        if table_id not in SYSTEM_TABLES or name in LARGE_OBJECT_TABLES:
            actions = zip(("insert", "update", "delete"), counts, strict=True)
            yield from (Change(action, shown_name(name), rows) for action, rows in actions if rows)
