"""Limits on failed logins and on connections that have not logged in."""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Final, Protocol

from exdbsql.schema.errors import Error, OperationalError

MAX_KEYS: Final = 10_000


class RateLimit:
    """A leaky bucket per key: `burst` events at once, then one every `interval_s`. Keeps the `MAX_KEYS` newest keys."""

    def __init__(self, burst: int, interval_s: float, clock: Callable[[], float]) -> None:
        self._tolerance_s = (burst - 1) * interval_s
        self._interval_s = interval_s
        self._clock = clock
        self._empty_at: OrderedDict[Hashable, float] = OrderedDict()

    def wait_s(self, key: Hashable) -> float:
        """The time until another event is allowed; 0 if it is allowed now."""
        now = self._clock()
        return max(0.0, self._empty_at.get(key, now) - now - self._tolerance_s)

    def record(self, key: Hashable) -> None:
        """Count an event."""
        now = self._clock()
        self._empty_at[key] = max(now, self._empty_at.pop(key, now)) + self._interval_s
        if len(self._empty_at) > MAX_KEYS:
            self._empty_at.popitem(last=False)


class Refusable(Protocol):
    """A connection that has not logged in."""

    def refuse(self, error: Error) -> None:
        """Report the error to the client and close the connection."""


class PendingConnections:
    """The connections that have not logged in. Use it from one event loop.

    Above the limit, the source with the most connections loses its oldest. One source thus cannot exclude the others.
    """

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._by_source: dict[str, list[Refusable]] = {}
        self._sources: dict[Refusable, str] = {}

    def __len__(self) -> int:
        return len(self._sources)

    def add(self, connection: Refusable, source: str) -> None:
        """Count a connection, and refuse another if there are too many."""
        self._sources[connection] = source
        self._by_source.setdefault(source, []).append(connection)
        if len(self) > self.limit:
            oldest = max(self._by_source.values(), key=len)[0]
            self.discard(oldest)
            oldest.refuse(
                OperationalError(
                    f"too many connections are logging in: the limit is {self.limit}",
                    sqlstate="53300",
                    retryable=True,
                    hint="Connect again, or raise max_pending_connections under [sql] in the node's configuration.",
                )
            )

    def refuse_all(self, error: Error) -> None:
        """Refuse every connection."""
        for connection in list(self._sources):
            self.discard(connection)
            connection.refuse(error)

    def discard(self, connection: Refusable) -> None:
        """Stop counting a connection."""
        source = self._sources.pop(connection, None)
        if source is not None:
            self._by_source[source].remove(connection)
            if not self._by_source[source]:
                del self._by_source[source]
