"""Verifies that a store has a node's *chain*: its last backup, and all objects of commits since then.

The node remembers the number and the total size of these objects, so the check reads none and needs no secret key.

A check of its end takes one request. A whole check takes about ten, and a listing for each series and each hour with commits.
"""

from dataclasses import dataclass
from typing import Any, NamedTuple, Self

from exdbsql.archive.layout import Base, Point, Series, shown


class Totals(NamedTuple):
    """The objects of commits that a node has stored in a series."""

    objects: int = 0
    size: int = 0


class StoredBackup(NamedTuple):
    """A backup, and the totals of the commits before it."""

    base: Base
    size: int
    recipients: list[str]
    before: Totals


@dataclass
class Chain:
    """What a node has stored. Another thread may replace `backup`, which is None if the node has no record of one.

    Attributes:
        last: the name and the size of the newest object of commits.
    """

    backup: StoredBackup | None = None
    totals: Totals = Totals()  # noqa: RUF009 - a tuple
    last: tuple[str, int] = "", 0

    @classmethod
    def from_json(cls, backup: Any, totals: Any, last: Any) -> Self:
        """Raise TypeError or ValueError unless the fields describe a chain with a backup."""
        (point, taken_us), size, recipients, before = backup
        stored = StoredBackup(Base(Point(*point), taken_us), size, recipients, Totals(*before))
        return cls(stored, Totals(*totals), tuple(last))

    def add(self, name: str, size: int) -> None:
        """Count an object of commits."""
        self.totals, self.last = Totals(self.totals.objects + 1, self.totals.size + size), (name, size)

    def hole(self, series: Series, end: Point | None = None) -> str | None:
        """Describe what the store lacks up to `end`. Without `end`, one request checks the newest object."""
        if (backup := self.backup) is None:
            return None
        first = series.backup_name(backup.base), backup.size
        problem = _difference(series, *(first if backup.before == self.totals else self.last))
        if end is not None:
            problem = problem or _difference(series, *first) or self._compare_totals(series, backup, end)
        return problem if backup is self.backup else None  # The retention deletes objects after a new backup.

    def _compare_totals(self, series: Series, backup: StoredBackup, end: Point) -> str | None:
        sizes = [size for start, size in series.sizes(backup.base.point) if start < end]
        objects, size = self.totals.objects - backup.before.objects, self.totals.size - backup.before.size
        if (len(sizes), sum(sizes)) == (objects, size):
            return None
        return (
            f"{series.store.describe(f'commits/{series.folder}')} has {len(sizes)} of {objects} objects"
            f" and {sum(sizes)} of {size} bytes after the backup of {shown(backup.base.taken_us)}"
        )


def _difference(series: Series, name: str, size: int) -> str | None:
    if (found := series.store.size(name)) == size:
        return None
    return series.store.describe(name) + (" is missing" if found is None else f" has {found} bytes instead of {size}")
