"""Converts or filters the rows of a table: at once if they are in memory, and otherwise whenever they are read."""

from abc import abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import chain, islice
from operator import itemgetter
from typing import Any

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.versions import Key, Row

Rows = Mapping[Key, Row]
"""A dict, or a mapping that streams from disk."""

Convert = Callable[[dict[Key, Row]], dict[Key, Row]]


def derived(rows: Rows, convert: Convert) -> Rows:
    """Apply a function that takes any part of the rows, and keeps or omits each key."""
    return convert(rows) if isinstance(rows, dict) else _DerivedRows(rows, convert)


def omitting(rows: Rows, keys: Collection[Key]) -> Rows:
    """Return the rows that have other keys than these."""
    return derived(rows, lambda some: without_keys(some, keys)) if keys else rows


def without_keys(rows: dict[Key, Row], keys: Collection[Key]) -> dict[Key, Row]:
    """Like `omitting`, for one batch."""
    return {key: row for key, row in rows.items() if key not in keys} if keys else rows


def row_batches(rows: Any) -> Iterator[dict[Key, Row]]:
    """Divide `Rows` into batches that fit in memory. A dict is its only batch."""
    if isinstance(rows, dict):
        return iter((rows,))
    if isinstance(rows, _DerivedRows):
        return map(rows.convert, row_batches(rows.rows))
    return (dict(zip(*batch, strict=True)) for batch in rows.batches())


def sized_batches(rows: Mapping[Key, Row], size: int) -> Iterator[tuple[list[Key], list[Row]]]:
    """Yield a result of `Storage.rows_at` in batches of at most `size`. Those from disk are also bounded in bytes."""
    for all_keys, all_rows in rows.batches() if hasattr(rows, "batches") else [(rows.keys(), rows.values())]:
        keys, values = iter(all_keys), iter(all_rows)
        while batch := list(islice(values, size)):
            yield list(islice(keys, size)), batch


def disk_of(rows: Any) -> Disk | None:
    """Return the disk from which `Rows` stream, or None if they are in memory."""
    return None if isinstance(rows, dict) else rows.disk


class LazyRows(Mapping[Key, Row]):
    """Rows that are read or converted on demand. `values` and `items` return iterators."""

    @abstractmethod
    def get(self, key: Key, default: Any = None) -> Any: ...

    @abstractmethod
    def items(self) -> Any: ...

    def __getitem__(self, key: Key) -> Row:
        row: Row | None = self.get(key)
        if row is None:
            raise KeyError(key)
        return row

    def __iter__(self) -> Iterator[Key]:
        return map(itemgetter(0), self.items())

    def values(self) -> Any:
        return map(itemgetter(1), self.items())


class _DerivedRows(LazyRows):
    """The length includes the omitted rows."""

    def __init__(self, rows: Rows, convert: Convert) -> None:
        self.rows, self.convert, self.disk = rows, convert, disk_of(rows)

    def get(self, key: Key, default: Any = None) -> Any:
        return default if (row := self.rows.get(key)) is None else self.convert({key: row}).get(key, default)

    def __len__(self) -> int:
        return len(self.rows)

    def items(self) -> Any:
        return chain.from_iterable(batch.items() for batch in row_batches(self))
