"""The size of the pieces in which an exchange reads, checks, logs and installs rows."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.threads.steps import BYTES_PER_ROW
from exdbsql.schema.types.codec import pack

PIECE_ROWS: Final = 1000
_SAMPLE_EVERY: Final = 61
_READ_AT_ONCE: Final = 40


def piece_rows() -> int:
    """Return the number of narrow rows in a piece."""
    return PIECE_ROWS


def pieces[T](items: Iterable[T], scale: int = 1) -> Iterator[list[T]]:
    """Split items into lists of `scale` times PIECE_ROWS."""
    rest = iter(items)
    while piece := list(islice(rest, scale * PIECE_ROWS)):
        yield piece


def cost_of(rows: Sequence[Row | None]) -> int:
    """Estimate the cost of encoding rows, in narrow rows, from a sample."""
    sample = rows[::_SAMPLE_EVERY]
    return len(rows) * (1 + len(pack(sample)) // (len(sample) * BYTES_PER_ROW)) if rows else 0


def slices(rows: Sequence[Row | None]) -> list[slice]:
    """Split a non-empty piece further if its rows are wide."""
    step = max(1, PIECE_ROWS * len(rows) // cost_of(rows))
    return [slice(start, start + step) for start in range(0, len(rows), step)]


def read_slices(
    store: StoredTable, keys: list[Key], read: Callable[[list[Key]], list[Row | None]]
) -> Iterator[tuple[slice, list[Row | None]]]:
    """Yield the rows of a piece's keys in `slices`. Rows on disk are read a few at a time, because they may be wide."""
    start = 0
    while start < len(keys):
        rows, room = ([] if store.is_on_disk else read(keys)), PIECE_ROWS * BYTES_PER_ROW
        while room > 0 and (at := start + len(rows)) < len(keys):
            some = read(keys[at : at + _READ_AT_ONCE])
            rows += some
            room -= len(pack(some))
        for part in slices(rows):
            some = rows[part]
            yield slice(start, start + len(some)), some
            start += len(some)


def exceeds_one_step(cost: int) -> bool:
    """Whether an exchange of this cost is logged and installed in pieces."""
    return cost > 2 * PIECE_ROWS
