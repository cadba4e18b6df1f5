"""Chooses the objects that no retained moment needs. A node deletes only its own, and only in its present timeline."""

from collections.abc import Iterator
from itertools import pairwise, takewhile
from typing import Final

from exdbsql.archive.layout import NEVER, Base, Point, Series, list_series

_DELAY_US: Final = 5_000_000
"""A regular backup is late by at most this time and a tenth of the interval."""


def horizon(current: Series, now_us: int, retention_us: int, interval_us: int) -> int:
    """The time of the newest backup that is older than the retention, or 0.

    An age is the sum of the pauses between backups. An overlong pause can be a step of the clock, and so counts as one
    interval. The latest of them does not count at all.
    """
    times = {base.taken_us for one in _own(current) for base in one.bases if base.taken_us < now_us}
    age_us = overlong_us = 0
    for later, earlier in pairwise([now_us, *sorted(times, reverse=True)]):
        if later - earlier <= interval_us * 1.1 + _DELAY_US:
            age_us += later - earlier
        else:
            age_us, overlong_us = age_us + overlong_us, interval_us
        if age_us >= retention_us:
            return earlier
    return 0


def expired(current: Series, horizon_us: int, now_us: int = NEVER) -> Iterator[str]:
    """Yield the names that only moments before the horizon need. The next call continues an interrupted deletion.

    An object with a time after `now_us` has that of a wrong clock. It expires when a later backup does.
    """
    anchors = {one: _anchor(one, horizon_us, now_us) for one in _own(current)}
    newest = max(filter(None, anchors.values()), key=lambda base: base.taken_us, default=None)
    for series, anchor in anchors.items():
        if series.id != current.id and newest is not None and _ends_before(series, newest, now_us):
            yield from (name for _, name, _ in series.objects())
            yield from map(series.marker_name, series.writers.values())
            yield from sorted(series.backups, key=series.backups.__getitem__)
        elif anchor is not None:
            yield from _before(series, anchor)


def _before(series: Series, anchor: Base) -> Iterator[str]:
    yield from (name for name, base in series.backups.items() if base < anchor)
    yield from (name for _, name, _ in takewhile(lambda one: one[0] < anchor.point, series.objects()))
    yield from (series.marker_name(one) for one, later in pairwise(series.branch) if later.start < anchor.point)


def _own(current: Series) -> list[Series]:
    own = (one for one in list_series(current.store) if (one.timeline, one.node) == (current.timeline, current.node))
    return [one.up_to(current.writer) if one.id == current.id else one for one in own]


def _anchor(series: Series, horizon_us: int, now_us: int) -> Base | None:
    """The backup from which the horizon is restored."""
    old = takewhile(lambda base: not horizon_us < base.taken_us <= now_us, series.bases)
    return max((base for base in old if base.taken_us <= horizon_us), key=lambda base: base.taken_us, default=None)


def _ends_before(series: Series, later: Base, now_us: int) -> bool:
    def is_earlier(point: Point, time_us: int) -> bool:
        return point.number <= later.point.number and not later.taken_us <= time_us <= now_us

    hour = series.name(Point(later.taken_us, 0, 0)).rpartition("/")[0]
    starts = (start for start, _, _ in series.objects(hour) if start.time_us >= later.taken_us)
    return all(is_earlier(*base) for base in series.bases) and all(is_earlier(one, one.time_us) for one in starts)
