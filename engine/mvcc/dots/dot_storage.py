"""The interface of the two places for the dots of a table: :mod:`.memory_dots` and :mod:`.dot_space`."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.dot_blocks import Block
from exdbsql.schema.distribution.dot_set import Dot


class DotStorage(Protocol):
    """The dots of rows and tombstones. It needs the commit lock."""

    @property
    def by_key(self) -> Mapping[Key, Dot]:
        """All of them."""

    def get_many(self, keys: Sequence[Key]) -> list[Dot | None]:
        """Return the dot of each key, or None."""

    def oldest(self) -> dict[int, int]:
        """Return the lowest counter of each origin that has a row or tombstone."""

    def highest_row_id(self) -> int:
        """Return the highest integer key of a table without a primary key, or 0."""

    def blocks_between(self, low: Mapping[int, int], high: Mapping[int, int]) -> Iterator[tuple[int, Block]]:
        """Like `Dots.blocks_unknown_to` for `low`, without the blocks that lie beyond `high`."""

    def count_between(self, low: Mapping[int, int], high: Mapping[int, int]) -> int:
        """Count the dots that `low` does not cover. `high` covers all."""

    def assign(self, keys: Sequence[Key], dots: Sequence[Dot]) -> None:
        """Set the dots of distinct keys."""

    def forget(self, keys: Iterable[Key]) -> None:
        """Remove the dots of rows without leaving tombstones."""

    def repair(self) -> None:
        """Become consistent after an interrupted change."""
