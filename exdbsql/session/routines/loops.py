"""Fetches the rows of PL/pgSQL's FOR loops. Queries with effects get the batch sizes of PostgreSQL."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.open_query import OpenQuery

_FIRST_ROWS: Final = 10
_LATER_ROWS: Final = 50


class LoopRows:
    """The rows of one loop. A routine that may commit reads single rows."""

    def __init__(self, first: list[Row], query: OpenQuery, fetch: Callable[[int], list[Row]], may_commit: bool) -> None:
        self.query, self._fetch, self._may_commit = query, fetch, may_commit
        self._rows = deque(first)
        self._rest: Iterable[Row] = ()
        self._load(1 if may_commit else _FIRST_ROWS)

    def __bool__(self) -> bool:
        return bool(self._rows)

    def __iter__(self) -> Iterator[Row]:
        while self._rows:
            yield self._rows.popleft()
            if not self._rows:
                self._load(1 if self._may_commit else _LATER_ROWS)
        yield from self._rest

    def close(self) -> None:
        """End the query."""
        self.query.close()

    def complete(self) -> None:
        """Compute the remaining rows."""
        if self.query.has_more:
            self._rest = self.query.rest(self._fetch)

    def _load(self, count: int) -> None:
        if self.query.has_more and not self._rows:
            self._rows += self._fetch(self.query.batch_size(count))
