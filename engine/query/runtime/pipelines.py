"""Row sources that compute a row only when it is read."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, zip_longest
from typing import Any

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.schema.threads.preemption import yielding


class Spool:
    """Stores the rows of an iterator as they are read, so that several scans see the same rows."""

    __slots__ = ("_rows", "_source")

    def __init__(self, source: Iterable[Row]) -> None:
        self._source = iter(source)
        self._rows: list[Row] = []

    def __iter__(self) -> Iterator[Row]:
        rows, position = self._rows, 0
        while True:
            if position == len(rows):
                row = next(self._source, None)
                if row is None:
                    return
                rows.append(row)
            yield rows[position]
            position += 1

    def all(self) -> list[Row]:
        """All rows. The caller must not change the list."""
        self._rows.extend(self._source)
        return self._rows


class Rescan:
    """The rows of ``function(*arguments)``, computed again for each scan."""

    __slots__ = ("_arguments", "_function")

    def __init__(self, function: Callable[..., Iterator[Row]], *arguments: Any) -> None:
        self._function = function
        self._arguments = arguments

    def __iter__(self) -> Iterator[Row]:
        return self._function(*self._arguments)


def zipped_rows(widths: Sequence[int], *sources: Iterable[Row]) -> Iterator[Row]:
    """The rows of several functions side by side. Shorter results are padded with NULLs."""
    nulls = [(None,) * width for width in widths]
    for rows in yielding(zip_longest(*sources)):
        yield sum((nulls[at] if row is None else row for at, row in enumerate(rows)), ())


def numbered_rows(rows: Iterable[Row]) -> Iterator[Row]:
    """Each row followed by its number, from 1."""
    return ((*row, number) for number, row in enumerate(yielding(rows), 1))


def distinct_rows(rows: Iterable[Row], key_of: Callable[[Row], Any] = tuple) -> Iterator[Row]:
    """The first row of each key. The default key is the whole row."""
    seen = set()
    for row in yielding(rows):
        if (key := key_of(row)) not in seen:
            seen.add(key)
            yield row


def in_turn(*parts: Callable[[], Iterable[Row]]) -> Iterator[Row]:
    """The rows of several queries. Each starts when the previous one has ended."""
    return chain.from_iterable(part() for part in parts)


def or_nulls(matches: Iterator[Any], nulls: tuple[Any]) -> Iterable[Any]:
    """The matches of one row in a left join, or the row of NULLs if there is none."""
    for first in matches:
        return chain((first,), matches)
    return nulls
