"""Reads every object of an archive."""

from collections.abc import Iterator
from itertools import chain

from exdbsql.archive.forks import forks, timelines
from exdbsql.archive.layout import Series, shown
from exdbsql.archive.reading import commits, end_of, noting_damage
from exdbsql.backup.file_format import BackupFile
from exdbsql.backup.information import Progress
from exdbsql.backup.stores import ObjectStore
from exdbsql.backup.verify import Verification, check_backup
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED, OBJECT_NOT_IN_PREREQUISITE_STATE


def verify_archive(store: ObjectStore, progress: Progress | None) -> Verification:
    """Raise XX001 with all missing and damaged objects, or 55000 with the periods that no node covers.

    Forks and the gaps of only some nodes are warnings.
    """
    result = Verification(checked=[store.location])
    damage: list[str] = []
    ends: dict[str, tuple[str, int]] = {}
    spans: dict[str, list[tuple[int, int, str]]] = {}
    lines = timelines(store)
    result.warnings.extend(description for line in lines for _, description in forks(line))
    for series in chain(*lines):
        if (node := f"node {series.node} of timeline {series.timeline}") in ends and ends[node][0] != series.id:
            start = shown(series.start_us)
            result.warnings.append(f"{node} has a gap from {shown(ends[node][1])} to {start}")
        ends[node] = series.id, _check(series, damage, progress)
        spans.setdefault(series.timeline, []).append((series.start_us, ends[node][1], series.id))
    if damage:
        raise OperationalError(damage[0], sqlstate=DATA_CORRUPTED, detail="\n".join(damage[1:]) or None)
    if gaps := [f"timeline {name} has a gap {gap}" for name, one in spans.items() for gap in _uncovered(one)]:
        raise OperationalError(
            gaps[0],
            sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
            detail="\n".join(gaps[1:]) or None,
            hint="No object is damaged, but no node has archived that period. The retention removes it in time.",
        )
    return result


def _uncovered(spans: list[tuple[int, int, str]]) -> Iterator[str]:
    """The periods between series, given by their start, end and ID. The branches of a fork share an ID."""
    reached_us, seen = 0, set[str]()
    for start_us, end_us, series_id in sorted(spans):
        if seen and series_id not in seen and start_us > reached_us:
            yield f"from {shown(reached_us)} to {shown(start_us)}"
        reached_us = max(reached_us, end_us)
        seen.add(series_id)


def _check(series: Series, damage: list[str], progress: Progress | None) -> int:
    """Return the end of the series."""
    for name in map(series.backup_name, series.bases):
        with noting_damage(damage.append), series.store.open(name) as file:
            check_backup(BackupFile(series.store.describe(name), file, progress), with_digests=False)
    first, end_us = series.bases[0].point, end_of(series)
    restorable, is_broken = first.time_us, False
    bases = {base.point.number for base in series.bases}

    def note(problem: str) -> None:
        nonlocal is_broken
        is_broken = True
        damage.append(f"{problem}; the last moment before it that its node can restore is '{shown(restorable)}'")

    for count, commit in enumerate(commits(series, first, note, skips=True)):
        if not (is_broken := is_broken and commit.position.number not in bases):
            restorable = commit.time_us
        if progress is not None and count % 1000 == 0:
            progress(min(commit.time_us, end_us) - first.time_us, end_us - first.time_us)
    return end_us
