"""Fetches the rows of PL/pgSQL's FOR loops over queries with effects, in batches of the same sizes as PostgreSQL."""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from exdbsql.engine.mvcc.versions import Row
from exdbsql.engine.query.open_query import OpenQuery

_FIRST_ROWS: Final = 10
_LATER_ROWS: Final = 50


class LoopRows:
    """The rows of one loop. A routine that may commit reads single rows."""

    def __init__(self, query: OpenQuery, fetch: Callable[[int], list[Row]], may_commit: bool) -> None:
        self.query, self._fetch, self._may_commit = query, fetch, may_commit
        self._rows: deque[Row] = deque()
        self.load(1 if may_commit else _FIRST_ROWS)

    def __bool__(self) -> bool:
        return bool(self._rows)

    def __iter__(self) -> Iterator[Row]:
        while self._rows:
            yield self._rows.popleft()
            if not self._rows:
                self.load(1 if self._may_commit else _LATER_ROWS)

    def close(self) -> None:
        """End the query."""
        self.query.close()

    def load(self, count: int) -> None:
        """Compute further rows."""
        if self.query.has_more:
            self._rows += self._fetch(count)
