"""Gives cursors and portals access by position to a result that may arrive in batches."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, cast

from exdbsql.common.result import NextPage, Row
from exdbsql.engine.query.open_query import OpenQuery
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.types.value_size import memory_size

_SAMPLE_ROWS: Final = 16
_BATCH_ROWS: Final = 2000


@lazy_dataclass(frozen=True)
class OnDemand:
    """The `NextPage` of an `OpenQuery`, which computes no row ahead. `fetch` runs it within the session."""

    query: OpenQuery
    fetch: Callable[[OpenQuery, int], list[Row]]

    def __call__(self, count: int = 1) -> list[Row] | None:
        count = count if self.query.has_effects else min(count, _BATCH_ROWS)
        return self.fetch(self.query, count) if self.query.has_more else None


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

    Attributes:
        kept: the rows from position `start` on.
        more: gives the next batch; None after the last.
    """

    __slots__ = ("_room", "kept", "more", "start")

    def __init__(self, rows: list[Row], more: NextPage | None = None, history_bytes: int | None = 0) -> None:
        self.kept, self.start, self.more, self._room = rows, 0, more, history_bytes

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

    def load(self, end: int, wanted: int) -> None:
        """Compute the rows before position `end`. At least the last `wanted` of them stay available."""
        try:
            while self.more is not None and len(self) < end:
                if self._room is not None and self._room <= 0 and (passed := len(self.kept) - wanted) > 0:
                    del self.kept[:passed]
                    self.start += passed
                batch = self.more(min(end, 2**62) - len(self)) if isinstance(self.more, OnDemand) else self.more()
                if batch is None:
                    self.more = None
                elif batch:
                    self.kept += batch
                    if self._room is not None and self._room > 0:
                        self._room -= _estimated_size(batch)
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
