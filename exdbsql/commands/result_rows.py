"""Gives cursors and portals access by position to a result that may arrive in batches."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final, cast

from exdbsql.common.result import NextPage, Row
from exdbsql.engine.query.open_query import OpenQuery
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.types.value_size import memory_size

_SAMPLE_ROWS: Final = 16


@lazy_dataclass(frozen=True)
class OnDemand:
    """The `NextPage` of an `OpenQuery`, which computes no row ahead. `fetch` runs it within the session."""

    query: OpenQuery
    fetch: Callable[[OpenQuery, int], list[Row]]

    def __call__(self, count: int = 1) -> list[Row] | None:
        return self.fetch(self.query, self.query.batch_size(count)) if self.query.has_more else None


@lazy_dataclass()
class FilePages:
    """The `NextPage` of a complete result in a temporary file."""

    rows: Sequence[Row]
    position: int = 0

    def __call__(self) -> list[Row] | None:
        page = self.rows.page(self.position) if isinstance(self.rows, RowFile) else []
        self.position += len(page)
        if not page:
            self.rows = ()  # frees the file
        return page or None


class ResultRows:
    """The rows of a result. Its length counts those that have been computed.

    Args:
        history_bytes: rows that have been passed are kept until the result exceeds this size. None keeps all.
        scrolls: whether a query on demand is stored whole at that size, so that no row is discarded.

    Attributes:
        kept: the rows from position `start` on.
        more: gives the next batch; None after the last.
    """

    __slots__ = ("_room", "_scrolls", "kept", "more", "start")

    def __init__(
        self, rows: list[Row], more: NextPage | None = None, history_bytes: int | None = 0, *, scrolls: bool = False
    ) -> None:
        self.kept, self.start, self.more, self._room = rows, 0, more, history_bytes
        self._scrolls = scrolls

    @classmethod
    def complete(cls, rows: Sequence[Row]) -> "ResultRows":
        """A result that has all its rows, possibly in a file. Without `more`, `kept` is only read."""
        return cls(cast(list[Row], rows))

    def __len__(self) -> int:
        return self.start + len(self.kept)

    @property
    def is_pending(self) -> bool:
        """Whether the query has neither ended nor failed."""
        return self.more is not None and self.more is not _failed

    @property
    def query(self) -> OpenQuery | None:
        """The query, if it runs on demand."""
        return self.more.query if isinstance(self.more, OnDemand) else None

    @property
    def is_unstarted_stream(self) -> bool:
        """Whether a stream waits for its first fetch."""
        return self.is_pending and self.query is None and not len(self)

    def load(self, end: int, wanted: int) -> None:
        """Compute the rows before position `end`. At least the last `wanted` of them stay available."""
        with self._computing():
            while self.more is not None and len(self) < end:
                if self._room is not None and self._room <= 0 and (passed := len(self.kept) - wanted) > 0:
                    if self._scrolls:
                        self.load_all()
                        break
                    del self.kept[:passed]
                    self.start += passed
                batch = self.more(min(end, 2**62) - len(self)) if isinstance(self.more, OnDemand) else self.more()
                if batch is None:
                    self.more = None
                elif batch:
                    self.kept += batch
                    if self._room is not None and self._room > 0:
                        self._room -= _estimated_size(batch)

    def load_all(self) -> None:
        """Compute and keep the remaining rows."""
        if not isinstance(more := self.more, OnDemand) or more.query.has_effects:
            self.load(2**62, 2**62)
        else:
            with self._computing():
                self.kept, self.more = cast(list[Row], more.query.rest(self.kept, more.fetch)), None

    def detach(self) -> None:
        """Compute what needs the transaction or its settings: a query on demand, or the start of a stream."""
        if self.query is not None:
            self.load_all()
        elif self.is_unstarted_stream:
            self.load(1, 1)

    @contextmanager
    def _computing(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self.kept.clear()
            self.start, self.more = 0, _failed
            raise

    def batches(self) -> Iterator[list[Row]]:
        """All rows, for a result without history that has not been read. A batch is valid until the next one is taken."""
        while self.kept:
            yield self.kept
            end = len(self)
            self.load(end + 1, 0)
            if len(self) == end:
                return

    def offset(self, position: int) -> int:
        """The index in `kept` of a position. Raises 55000 if that row has been discarded."""
        if position < self.start:
            raise OperationalError(
                "cursor can only scan forward",
                sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
                detail="The result is large, so the rows that the cursor has passed were discarded.",
                hint="Declare it with SCROLL option to enable backward scan.",
            )
        return position - self.start


def _estimated_size(batch: list[Row]) -> int:
    """A batch ends early at a wide row, so the last row is not part of the sample."""
    sample = batch[: -1 : len(batch) // _SAMPLE_ROWS + 1]
    others = memory_size(list(map(list, sample))) * (len(batch) - 1) // len(sample) if sample else 0
    return others + memory_size(list(batch[-1]))


def _failed() -> None:
    raise OperationalError(
        "the cursor cannot be run, because its query has failed", sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE
    )
