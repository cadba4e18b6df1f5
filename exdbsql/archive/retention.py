"""Chooses the objects that no retained moment needs. A node deletes only its own, and only in its present timeline."""

from collections.abc import Iterator
from itertools import takewhile

from exdbsql.archive.layout import Point, Series, list_series


def expired(current: Series, horizon_us: int) -> Iterator[str]:
    """Yield the names that only moments before the horizon need. The next call continues an interrupted deletion."""
    own = [one for one in list_series(current.store) if (one.timeline, one.node) == (current.timeline, current.node)]
    covered_from = max((base.taken_us for one in own for base in one.bases if base.taken_us <= horizon_us), default=0)
    for series in own:
        old = list(takewhile(lambda base: base.taken_us <= horizon_us, series.bases))
        is_superseded = series.id != current.id and old == series.bases and old[-1].taken_us < covered_from
        starts = series.starts(Point(0, 0, 0))
        if is_superseded and not any(series.starts(Point(covered_from, 0, 0))):
            yield from map(series.name, starts)
            yield from map(series.backup_name, old)
        elif old:
            yield from map(series.backup_name, old[:-1])
            yield from map(series.name, takewhile(old[-1].point.__gt__, starts))
