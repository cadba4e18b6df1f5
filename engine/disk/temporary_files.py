"""Tracks the anonymous files of queries and transactions, for ``pg_ls_tmpdir`` and ``pg_stat_database``."""

from collections import Counter, defaultdict
from itertools import count
from time import time
from weakref import WeakValueDictionary


class FileUsage:
    """The figures of one file. It is listed for as long as the file's owner refers to it."""

    def __init__(self, number: int, totals: Counter[str]) -> None:
        self.number, self.size_bytes, self.modified_s, self._totals = number, 0, time(), totals
        totals["temp_files"] += 1

    def grow(self, size_bytes: int) -> None:
        """Record a write."""
        self.size_bytes, self.modified_s = self.size_bytes + size_bytes, time()
        self._totals["temp_bytes"] += size_bytes


class TemporaryFiles:
    """The files of one node. `totals` has the columns of ``pg_stat_database`` for each database."""

    def __init__(self) -> None:
        self.totals: defaultdict[str | None, Counter[str]] = defaultdict(Counter)
        self._numbers = count()
        self._open: WeakValueDictionary[int, FileUsage] = WeakValueDictionary()

    def add(self, database: str | None = None) -> FileUsage:
        """Record a new file. Only that of a query has a database."""
        usage = FileUsage(next(self._numbers), self.totals[database])
        self._open[usage.number] = usage
        return usage

    def current(self) -> list[FileUsage]:
        """The files that exist now. Any thread may call this."""
        return [usage for reference in self._open.valuerefs() if (usage := reference()) is not None]
