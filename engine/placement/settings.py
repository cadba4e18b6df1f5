"""A node's settings for the place of its tables."""

from typing import Final

from exdbsql.schema.model.objects.table import StorageOption
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

LARGEST_BUDGET: Final = 1 << 30
LARGEST_CACHE: Final = 512 << 20
SMALLEST_CACHE: Final = 1 << 20
LARGEST_BUFFER: Final = 256 << 20


@lazy_dataclass(frozen=True)
class StorageSettings:
    """What the configuration says. A size of None follows the limit on rows in memory.

    Attributes:
        default: the place of the tables whose own option is ``auto``.
        budget: the bytes for the tables in memory of a durable database.
        cache: the bytes for caches and memtables of the tables on disk.
        spill: the bytes that one transaction, sort or grouping holds before it spills.
    """

    default: StorageOption = "auto"
    budget: int | None = None
    cache: int | None = None
    spill: int | None = None

    def budget_bytes(self, row_limit: int | None) -> int:
        """Return the effective `budget`."""
        return _share(row_limit, 3, LARGEST_BUDGET) if self.budget is None else self.budget

    def cache_bytes(self, row_limit: int | None) -> int:
        """Return the effective `cache`."""
        return max(_share(row_limit, 3, LARGEST_CACHE), SMALLEST_CACHE) if self.cache is None else self.cache

    def spill_bytes(self, row_limit: int | None) -> int:
        """Return the effective `spill`."""
        return _share(row_limit, 12, LARGEST_BUFFER) if self.spill is None else self.spill


def _share(row_limit: int | None, parts: int, most: int) -> int:
    return most if row_limit is None else min(row_limit // parts, most)


DEFAULT = StorageSettings()
"""The settings of a database that is given none."""
