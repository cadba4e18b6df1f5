"""Fetches the rows of PL/pgSQL's FOR loops over queries with effects, in batches of the same sizes as PostgreSQL."""

from collections import deque
from collections.abc import Iterator
from typing import Final

from exdbsql.engine.mvcc.versions import Row
from exdbsql.engine.query.open_query import OpenQuery
from exdbsql.session.routines.call_stack import CallStack

_FIRST_ROWS: Final = 10
_LATER_ROWS: Final = 50


class LoopRows:
    """The rows of one loop. It is an element of `active` while it runs. A routine that may commit reads single rows."""

    def __init__(self, query: OpenQuery, stack: CallStack, active: list["LoopRows"]) -> None:
        self.query, self._stack, self._active = query, stack, active
        self._rows: deque[Row] = deque()
        self.load(1 if stack.top.may_commit else _FIRST_ROWS)

    def __bool__(self) -> bool:
        return bool(self._rows)

    def __iter__(self) -> Iterator[Row]:
        self._active.append(self)
        try:
            while self._rows:
                yield self._rows.popleft()
                if not self._rows:
                    self.load(1 if self._stack.top.may_commit else _LATER_ROWS)
        finally:
            self._active.remove(self)
            self.query.close()

    def load(self, count: int) -> None:
        """Compute further rows."""
        if self.query.has_more:
            self._rows += self._stack.fetching(self.query.fetch, count)
