"""Finds the timelines of an archive, and the branches of a series that have different histories.

A second branch is no fork if it only repeats the beginning of another. That happens when a node stops after it has
stored a marker, or when the upload of a node that has stopped arrives after its next start.
"""

import hashlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import chain, combinations, compress, groupby

from exdbsql.archive.fetching import REQUESTS
from exdbsql.archive.layout import NEVER, Point, Series, list_series, shown
from exdbsql.archive.reading import noting_other_key, periods, recorded_commits
from exdbsql.backup.stores import ObjectStore
from exdbsql.schema.errors import InvalidParameterError, OperationalError
from exdbsql.schema.sqlstate import UNDEFINED_FILE


def timelines(store: ObjectStore, wanted: str | None = None) -> list[list[Series]]:
    """The series of each timeline. `wanted` selects a timeline, or series with commas between them."""
    if not (every := [branch for series in list_series(store) for branch in _branches(series)]):
        raise OperationalError(f"{store.location} contains no archive", sqlstate=UNDEFINED_FILE)
    found: dict[str, list[Series]] = {}
    for series in every:
        if wanted in (None, series.timeline) or str(series) in map(str.strip, str(wanted).split(",")):
            found.setdefault(series.timeline, []).append(series)
    if not found:
        raise InvalidParameterError(f"the archive has no timeline {wanted!r}", detail=periods(every))
    return list(found.values())


def has_rival(branch: Series) -> bool:
    """Whether a writer outside the branch has stored commits. This needs no secret key."""
    others = set(branch.writers.values()).difference(branch.branch)
    return any(_has_written(branch, one.id, one.start) for one in others)


def _has_written(series: Series, writer: str, start: Point) -> bool:
    """Whether a writer has stored the commits after a point, or a later backup."""
    own = replace(series, branch=[series.writers[writer]] if writer != series.id else [])
    has_backup = any(base.point > start and name == own.backup_name(base) for name, base in series.backups.items())
    return has_backup or series.store.size(own.name(start)) is not None


def forks(line: list[Series]) -> Iterator[tuple[int, str]]:
    """The time of the last common commit, and a description, for each pair of branches."""
    for first, second in combinations(line, 2):
        if first.folder == second.folder:
            time_us = _parting(first, second).time_us
            copies = f"two copies of node {first.node} have written {first} and {second}"
            yield time_us, f"timeline {first.timeline} has a fork after {shown(time_us)}: {copies}"


def without_forks(line: list[Series], time_us: int = NEVER) -> list[Series]:
    """One branch of each series. The user must choose unless `time_us` precedes the forks."""
    for fork_us, description in forks(line):
        if fork_us <= time_us:
            hint = "Give --timeline the series of one copy, separated by commas."
            raise InvalidParameterError(description, detail=periods(line), hint=hint)
    return [next(branches) for _, branches in groupby(line, key=lambda one: one.folder)]


def _branches(series: Series) -> list[Series]:
    """A branch ends with a writer that has no successor, or that has continued beside one."""
    known = {series.id, *series.writers}
    children = [one for one in series.writers.values() if one.parent in known]
    with ThreadPoolExecutor(REQUESTS) as pool:
        continued = pool.map(lambda child: _has_written(series, child.parent, child.start), children)
        ends = known - {one.parent for one in children} | {one.parent for one in compress(children, continued)}
    found = [branch for writer in sorted(ends) if (branch := series.up_to(writer)).bases]
    for branch in found.copy():
        if any(_repeats(branch, other) for other in found if other is not branch):
            found.remove(branch)
    return found


def _parting(first: Series, second: Series) -> Point:
    return min(one.start for one in set(first.branch) ^ set(second.branch))


def _repeats(branch: Series, other: Series) -> bool:
    """Whether the other branch has all backups and commits of this one."""
    if not set(branch.bases) <= set(other.bases):
        return False
    parting = _parting(branch, other)
    problems: list[str] = []
    with noting_other_key(problems.append):
        theirs = chain(_contents(other, parting, []), [None])
        if any(one != next(theirs) for one in _contents(branch, parting, problems)):
            return False
    return not problems


def _contents(branch: Series, start: Point, problems: list[str]) -> Iterator[bytes]:
    for commit in recorded_commits(branch, start, problems.append, skips=False):
        commit.file.seek(commit.start)
        yield hashlib.sha256(commit.file.read(commit.end - commit.start)).digest()
