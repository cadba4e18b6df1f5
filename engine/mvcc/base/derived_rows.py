"""Converts or filters the rows of a table: at once if they are in memory, and otherwise whenever they are read."""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import islice
from typing import Any, cast

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.batches import BatchedMapping, batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row

Rows = Mapping[Key, Row]
"""A dict, or a mapping that streams from disk."""

Convert = Callable[[dict[Key, Row]], dict[Key, Row]]


def derived(rows: Rows, convert: Convert) -> Rows:
    """Apply a function that takes any part of the rows, and keeps or omits each key."""
    return convert(rows) if isinstance(rows, dict) else _DerivedRows(cast(BatchedMapping[Row], rows), convert)


def omitting(rows: Rows, keys: Collection[Key]) -> Rows:
    """Return the rows that have other keys than these."""
    return derived(rows, lambda some: without_keys(some, keys)) if keys else rows


def without_keys(rows: dict[Key, Row], keys: Collection[Key]) -> dict[Key, Row]:
    """Like `omitting`, for one batch."""
    return {key: row for key, row in rows.items() if key not in keys} if keys else rows


def sized_batches(rows: Mapping[Key, Row], size: int) -> Iterator[tuple[list[Key], list[Row]]]:
    """Yield a result of `Storage.rows_at` in batches of at most `size`. Those from disk are also bounded in bytes."""
    for some in batches_of(rows):
        keys, values = iter(some), iter(some.values())
        while batch := list(islice(values, size)):
            yield list(islice(keys, size)), batch


def disk_of(rows: Any) -> Disk | None:
    """Return the disk from which `Rows` stream, or None if they are in memory."""
    return None if isinstance(rows, dict) else rows.disk


class _DerivedRows(BatchedMapping[Row]):
    """The length includes the omitted rows."""

    def __init__(self, rows: BatchedMapping[Row], convert: Convert) -> None:
        self.rows, self.convert, self.disk = rows, convert, disk_of(rows)

    def __getitem__(self, key: Key) -> Row:
        return self.convert({key: self.rows[key]})[key]

    def __len__(self) -> int:
        return len(self.rows)

    def batches(self) -> Iterator[dict[Key, Row]]:
        return map(self.convert, self.rows.batches())
