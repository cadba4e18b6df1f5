"""Gives cursors and portals access by position to a result that may arrive in batches."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, cast

from exdbsql.common.result import NextPage, Row
from exdbsql.engine.query.open_query import OpenQuery
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.engine.query.runtime.spilling.work_area import WorkArea
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.value_size import memory_size

_SAMPLE_ROWS: Final = 16
_LOADED_ROWS: Final = 2000


@lazy_dataclass(frozen=True)
class QueryPages:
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
        scrolls: whether no row is discarded. The rows go to a temporary file if they exceed the `area`.

    Attributes:
        kept: the rows from position `start` on.
        more: gives the next batch; None after the last.
    """

    __slots__ = ("_area", "_history_bytes", "_scrolls", "_size", "kept", "more", "start")

    def __init__(
        self,
        rows: list[Row],
        more: NextPage | None = None,
        history_bytes: int | None = 0,
        *,
        area: WorkArea | None = None,
        scrolls: bool = False,
    ) -> None:
        self.kept, self.start, self.more, self._history_bytes = rows, 0, more, history_bytes
        self._area, self._scrolls, self._size = area, scrolls, 0

    @classmethod
    def complete(cls, rows: Sequence[Row]) -> ResultRows:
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
        return self.more.query if isinstance(self.more, QueryPages) else None

    @property
    def is_unstarted_stream(self) -> bool:
        """Whether a stream waits for its first fetch."""
        return self.is_pending and self.query is None and not len(self)

    def load(self, end: int, wanted: int) -> None:
        """Compute the rows before position `end`. At least the last `wanted` of them stay available."""
        most = None if self._scrolls else self._history_bytes
        try:
            while self.more is not None and len(self) < end:
                if most is not None and self._size >= most and (passed := len(self.kept) - wanted) > 0:
                    del self.kept[:passed]
                    self.start += passed
                batch = self.more(min(end, 2**62) - len(self)) if isinstance(self.more, QueryPages) else self.more()
                if batch is None:
                    self.more = None
                elif batch:
                    self._keep(batch)
        except BaseException:
            self.kept, self.start, self.more = [], 0, _failed
            raise

    def _keep(self, batch: list[Row]) -> None:
        self.kept.extend(batch)
        if isinstance(self.kept, list) and (self._area or self._history_bytes):
            self._size += _estimated_size(batch)
            if self._scrolls and self._area and self._size > self._area.size_bytes:
                self.kept = cast(list[Row], RowFile(self._area, self.kept))

    def load_all(self) -> None:
        """Compute and keep the remaining rows."""
        self._scrolls = True
        while self.more is not None:
            self.load(len(self) + _LOADED_ROWS, 0)

    def detach(self) -> None:
        """Compute what needs the transaction or its settings: a query on demand, or the start of a stream."""
        if self.query is not None:
            self.load_all()
        elif self.is_unstarted_stream:
            self.load(1, 1)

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
