"""Converts or filters the rows of a table: at once if they are in memory, and otherwise whenever they are read."""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import chain
from typing import Any

from exdbsql.engine.mvcc.versions import Key, Row

Rows = Mapping[Key, Row]
"""A dict, or a mapping that streams from disk."""

Convert = Callable[[dict[Key, Row]], dict[Key, Row]]


def derived(rows: Rows, convert: Convert) -> Rows:
    """Apply a function that takes any part of the rows, and keeps or omits each key."""
    return convert(rows) if isinstance(rows, dict) else _DerivedRows(rows, convert)


def omitting(rows: Rows, keys: Collection[Key]) -> Rows:
    """Return the rows that have other keys than these."""
    return derived(rows, lambda some: {key: row for key, row in some.items() if key not in keys}) if keys else rows


def row_batches(rows: Any) -> Iterator[dict[Key, Row]]:
    """Divide `Rows` into batches that fit in memory. A dict is its only batch."""
    if isinstance(rows, dict):
        return iter((rows,))
    if isinstance(rows, _DerivedRows):
        return map(rows.convert, row_batches(rows.rows))
    return (dict(zip(*batch, strict=True)) for batch in rows.batches())


class _DerivedRows(Mapping[Key, Row]):
    """`values` and `items` return iterators. The length includes the omitted rows."""

    def __init__(self, rows: Rows, convert: Convert) -> None:
        self.rows, self.convert = rows, convert

    def __getitem__(self, key: Key) -> Row:
        return self.convert({key: self.rows[key]})[key]

    def __len__(self) -> int:
        return len(self.rows)

    def __iter__(self) -> Iterator[Key]:
        return chain.from_iterable(row_batches(self))

    def items(self) -> Any:
        return chain.from_iterable(batch.items() for batch in row_batches(self))

    def values(self) -> Any:
        return chain.from_iterable(batch.values() for batch in row_batches(self))
