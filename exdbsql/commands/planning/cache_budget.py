"""Bounds the bytes in all statement caches of a database: those of its search paths and those of single sessions.

The budget adds up estimates of what the caches take in. It empties them when a sum has passed its limit, so a lookup
costs nothing and the newest entry stays whatever its size is. Texts have their own sum, because it is cheap to bind a
text to its plan again. A flood of long texts therefore evicts no plan.
"""

from typing import Final, Protocol
from weakref import WeakValueDictionary

from exdbsql.schema.memory.caches import Evictable

_MOST_PLAN_BYTES: Final = 256 * 2**20
_LEAST_PLAN_BYTES: Final = 16 * 2**20


class PlanHolder(Protocol):
    """A cache of statements. Any thread may call its methods."""

    def evict_texts(self) -> None:
        """Discard what is kept by exact text."""

    def evict_plans(self) -> None:
        """Discard everything that refers to a plan."""


class CacheBudget(Evictable):
    """The estimated size of the statement caches of a database with a given limit on its rows.

    Threads update the sums without a lock. A lost update only delays an eviction by one entry.
    """

    def __init__(self, row_limit: int | None) -> None:
        plan_limit = _MOST_PLAN_BYTES if row_limit is None else row_limit // 4
        self._plan_limit = max(min(plan_limit, _MOST_PLAN_BYTES), _LEAST_PLAN_BYTES)
        self._text_limit = self._plan_limit // 4
        self._plan_bytes = self._text_bytes = 0
        self._holders: WeakValueDictionary[int, PlanHolder] = WeakValueDictionary()
        super().__init__()

    def register(self, holder: PlanHolder) -> None:
        """Include a cache in evictions for as long as it exists."""
        self._holders[id(holder)] = holder

    def add_text(self, size: int) -> None:
        """Make room for an entry of `size` bytes that is kept by exact text."""
        if self._text_bytes > self._text_limit:
            self._evict(plans=False)
        self._text_bytes += size

    def add_plan(self, size: int) -> None:
        """Make room for a plan of `size` bytes."""
        if self._plan_bytes > self._plan_limit:
            self._evict(plans=True)
        self._plan_bytes += size

    def evict(self) -> None:
        """Small caches stay, because a node that is full of rows would otherwise plan its statements every second."""
        if self._plan_bytes > self._plan_limit // 4:
            self._evict(plans=True)
        elif self._text_bytes > self._text_limit // 4:
            self._evict(plans=False)

    def _evict(self, *, plans: bool) -> None:
        self._text_bytes = 0
        if plans:
            self._plan_bytes = 0
        for reference in self._holders.valuerefs():
            if (holder := reference()) is not None:
                holder.evict_texts()
                if plans:
                    holder.evict_plans()
